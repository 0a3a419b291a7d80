# shellcheck shell=bash
# Sets the KAFKA_* variables that compose files leave to the images of Debezium and confluent-local.
#
# `launch` sources this for a node that only variables configure. A variable of the user always stays. The names of Debezium's variables
# are common ones, so most count only if the node takes its id or its ZooKeeper from them.

# setting NAME...: prints the first of these that is set, after KAFKA_ or KAFKA_CFG_.
setting() {
    local name variable
    for name; do
        for variable in "KAFKA_$name" "KAFKA_CFG_$name"; do
            [ -z "${!variable:-}" ] || { echo "${!variable}" && return; }
        done
    done
}

lacks() {
    [ -z "$(setting "$@")" ]
}

default() {
    if [ -n "$2" ] && lacks "$1"; then export "KAFKA_$1=$2"; fi
}

has_listener() {
    [[ $(setting LISTENERS ADVERTISED_LISTENERS) =~ (^|[ ,])$1:// ]]
}

# Both images do this, so their clusters may have fewer than three brokers. The topics get more replicas once three brokers run.
unreplicate_internal_topics() {
    [[ $quorum != *,*,* || $(setting PROCESS_ROLES) == broker ]] || return 0
    lacks DEFAULT_REPLICATION_FACTOR OFFSETS_TOPIC_REPLICATION_FACTOR || [ "$(setting OFFSETS_TOPIC_REPLICATION_FACTOR)" = 1 ] || return 0
    for name in OFFSETS_TOPIC_REPLICATION_FACTOR {TRANSACTION_STATE_LOG,SHARE_COORDINATOR_STATE_TOPIC}_{REPLICATION_FACTOR,MIN_ISR}; do
        export "SORDINI_DEFAULT_$name=1"
    done
}

# Prints NODE_ID or BROKER_ID, unless the settings or the data have an id of their own.
debezium_id() {
    local id=${NODE_ID:-${BROKER_ID:-}} directories stored
    [[ $id =~ ^[0-9]+$ ]] && lacks NODE_ID BROKER_ID || return 0
    directories=$(setting METADATA_LOG_DIR LOG_DIRS LOG_DIR)
    : "${directories:=$(/opt/kafka/bin/default-log-dir 2>/dev/null)}"
    stored=$(sed -n 's/^node\.id=//p' "${directories%%,*}/meta.properties" 2>/dev/null || true)
    if [ "${stored:-$id}" = "$id" ]; then
        echo "$id"
    else
        echo "warning: the id $id of NODE_ID or BROKER_ID is ignored, because $directories has the data of node $stored" >&2
    fi
}

debezium() {
    local id listeners='' host=${ADVERTISED_HOST_NAME:-} has_peers=''
    id=$(debezium_id)
    if [[ ${ZOOKEEPER_CONNECT:-} && ! $quorum ]] && lacks ZOOKEEPER_CONNECT PROCESS_ROLES; then
        default ZOOKEEPER_CONNECT "$ZOOKEEPER_CONNECT"
        listeners=PLAINTEXT://:9092
    fi
    if [ "$id$listeners" ]; then
        if lacks NODE_ID; then default BROKER_ID "${id:-1}"; fi
        default CREATE_TOPICS "${CREATE_TOPICS:-}"
        if lacks LISTENERS && [ "${HOST_NAME:-}" != 0.0.0.0 ]; then : "${host:=${HOST_NAME:-}}"; fi
        if ! lacks ZOOKEEPER_CONNECT && [ ! "$quorum" ]; then
            # Broker 1 may be the only one.
            [ "${id:-1}" -lt 2 ] || has_peers=yes
            unreplicate_internal_topics
        elif [ "$quorum" ] && lacks CONTROLLER_LISTENER_NAMES PROCESS_ROLES; then
            listeners=PLAINTEXT://:9092,CONTROLLER://:${CONTROLLER_PORT:-9093}
            case ${NODE_ROLE:-} in
            broker) default PROCESS_ROLES broker && listeners=${listeners%,*} ;;
            controller) default PROCESS_ROLES controller && default LISTENERS "${listeners#*,}" ;;
            esac
            [[ $quorum != *,* ]] && lacks PROCESS_ROLES || has_peers=yes
            name_controller
        fi
    fi

    # A node without peers and without an address stays reachable at localhost.
    if [ "$has_peers" ] && lacks LISTENERS; then : "${host:=$(hostname -I | cut -d ' ' -f 1)}"; fi
    if [ "$host" ] && lacks ADVERTISED_{LISTENERS,HOST_NAME,PORT} PORT && { lacks LISTENERS || has_listener PLAINTEXT; }; then
        default ADVERTISED_LISTENERS "PLAINTEXT://$host:${ADVERTISED_PORT:-9092}"
        : "${listeners:=PLAINTEXT://:9092}"
    fi
    if lacks PORT && [[ $(setting ADVERTISED_LISTENERS ADVERTISED_HOST_NAME) =~ ^(PLAINTEXT://[^,]*|[^:]+)$ ]]; then
        default LISTENERS "$listeners"
    fi
}

confluent_local() {
    # A file without any address may be for this image, whose health checks use port 29092. In the host's network it may be taken.
    if [ ! "$quorum${KUBERNETES_SERVICE_HOST:-}${!SORDINI_DEFAULT_*}" ] &&
        lacks {,ADVERTISED_}{LISTENERS,HOST_NAME,PORT} LISTENER_SECURITY_PROTOCOL_MAP ZOOKEEPER_CONNECT INITIAL_CONTROLLERS &&
        [[ $(busybox netstat -ltn) != *':29092 '* ]]; then
        export SORDINI_DEFAULT_LISTENERS=PLAINTEXT://:9092,PLAINTEXT_HOST://127.0.0.1:29092
        export SORDINI_DEFAULT_LISTENER_SECURITY_PROTOCOL_MAP=$protocols
    fi
    # Files for the other images name PLAINTEXT_HOST in a protocol map.
    has_listener PLAINTEXT_HOST && lacks LISTENER_SECURITY_PROTOCOL_MAP || return 0
    if [[ $(setting ADVERTISED_LISTENERS) =~ ^PLAINTEXT://[^,]*:29092,[^,]*$ ]]; then
        default LISTENERS PLAINTEXT://:29092,PLAINTEXT_HOST://:9092
    fi
    default ADVERTISED_LISTENERS PLAINTEXT://localhost:29092,PLAINTEXT_HOST://localhost:9092
    default LISTENER_SECURITY_PROTOCOL_MAP "$protocols"
}

name_controller() {
    default CONTROLLER_LISTENER_NAMES CONTROLLER
    default LISTENER_SECURITY_PROTOCOL_MAP "$protocols"
    [ ! "$quorum" ] || unreplicate_internal_topics
}

protocols=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
quorum=$(setting CONTROLLER_QUORUM_VOTERS CONTROLLER_QUORUM_BOOTSTRAP_SERVERS)
debezium
confluent_local
# With a protocol map and without a quorum, CONTROLLER may be an ordinary listener, as it was with ZooKeeper.
if has_listener CONTROLLER && lacks CONTROLLER_LISTENER_NAMES && { [ "$quorum" ] || lacks LISTENER_SECURITY_PROTOCOL_MAP; }; then
    name_controller
fi
if [ -s /kafka/config/server.properties ]; then
    echo "warning: /kafka/config/server.properties is not read. Give its settings as KAFKA_* variables, except for log.dirs" >&2
fi

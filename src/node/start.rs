//! The startup sequence of a broker.
//!
//! Ports are reserved first, so that one that is taken is found before anything is changed. They refuse connections until the
//! broker serves, so that clients go to another broker meanwhile. Only metrics and health probes are served from the beginning.
//!
//! Only the discovery by ZooKeeper comes before that, because it chooses a port.

mod error;
mod formatting;
mod metadata_dir;
mod ports;
mod quorum;
mod tasks;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use arc_swap::ArcSwap;
use cluster::{ListenerEndpoint, MinIsr, min_isr};
use config::{Config, Users, features};
use controller::{
    active::{Controller, ControllerConfig},
    decisions::{
        brokers::{BrokerRegistration, SupportedFeature},
        handovers, recovery,
        scram::credential_record,
        topics::{self, TopicDefaults},
        witnesses,
    },
    metadata::{self, log::MetadataRetention},
    quorum::{existing_logs::check_logs_belong_to, voters::QuorumHandle},
};
use disks::space;
use host::{
    ControllerLink,
    controller::{ActiveController, config_rules::ConfigValidator, warnings},
    metrics::Metrics,
    process::descriptors::DescriptorBudget,
    request::ListenerRole,
    router::Router,
};
use network::{clock, oauth::jwks, stream::ConnectionSecurity, task};
use security::sasl::scram::{ITERATIONS, ScramCredential, new_salt};
use storage::{
    directory::{self, Directory},
    disk::{self, Disk},
    properties::{self, NodeIdentity},
};
use tiering::RemoteStorage;
use tokio::{sync::watch, task::JoinHandle};
use tracing::{error, info, warn};
use uuid::Uuid;

pub use self::error::StartError;
pub(super) use self::metadata_dir::has_metadata;
use self::{
    ports::{
        HttpPort, bind, bind_metrics, listen, metrics_access, serve, serve_added, serve_metrics,
    },
    tasks::{fail_with_controller, fail_with_metadata, send_heartbeats, watch_sessions},
};
use super::{
    Running, background, collectors,
    health::{Health, Phase},
    zookeeper::Member,
};
use crate::{
    broker::{
        Broker, BrokerParts,
        listeners::{
            Listeners,
            certificates::Certificates,
            connections::{AddressLimits, Connections, UnresolvedHost},
            outgoing::OutgoingSecurity,
        },
    },
    server::EarlyListeners,
};

const OWN_LIMITS: &str = "max.connections.per.ip.overrides";

const METRICS_LISTENER: &str = "sordini.metrics.listener";

/// Beyond these, the stalest HTTP connection is closed. Its client reconnects.
const REGISTRY_CONNECTIONS_MAX: usize = 1024;
const CONSOLE_CONNECTIONS_MAX: usize = 128;

/// A broker that starts.
type Starting = Pin<Box<dyn Future<Output = Result<Running, StartError>> + Send>>;

/// Starts a broker. The future completes when it serves.
pub fn start(config: Config) -> Starting {
    start_on(disk::real(), config)
}

/// Like [`start`], on any disk.
// Every caller that awaits an unboxed future compiles all of it again, which costs a test program more than a minute.
#[inline(never)]
pub fn start_on(disk: Arc<dyn Disk>, config: Config) -> Starting {
    Box::pin(open(disk, config))
}

async fn open(disk: Arc<dyn Disk>, mut config: Config) -> Result<Running, StartError> {
    metadata_dir::stay_in_log_dirs(&*disk, &mut config);
    let member = Box::pin(Member::find(&*disk, &mut config)).await?;
    let now = clock::now();
    let spaces = space::open(disk, &config);
    let disk: Arc<dyn Disk> = spaces.clone();
    let certificates = Arc::new(Certificates::open(&config)?);
    let bound = async {
        Ok((
            bind(&config, &certificates).await?,
            bind_metrics(&config).await?,
            HttpPort::of_registry(&config).await?,
            HttpPort::of_console(&config).await?,
        ))
    };
    let bound = bound.await;
    let (listeners, endpoint, registry, console) =
        bound.map_err(|err: StartError| in_use(&*disk, &config).unwrap_or(err))?;
    let metrics = Arc::new(Metrics::default());
    let health = Health::shown_in(&metrics);
    let stopping = watch::Sender::new(false);
    let metrics_address = endpoint.as_ref().and_then(|it| it.address().ok());
    let access = metrics_access(&config, &certificates, &listeners);
    let scrapes = endpoint.map(|it| serve_metrics(it, access, &metrics, &health, &stopping));
    let shared_config = Arc::new(ArcSwap::from_pointee(config.clone()));
    let reloads = Arc::clone(&certificates);
    let reloads =
        task::spawn(reloads.keep_current(Arc::clone(&shared_config), stopping.subscribe()));

    let address_limits = address_limits(&config).await?;
    check_keys(&config)?;
    let outgoing = OutgoingSecurity::new(&config, &certificates);
    let keys = jwks::KeyRefreshTasks::default();
    keys.follow(config.issuers());
    keys.have_read().await;
    formatting::restore_meta(&disk, &config, now)?;
    let known_id = known_cluster_id(&*disk, &config)?;
    let addresses: BTreeMap<String, SocketAddr> =
        listeners.iter().map(|listener| (listener.name.to_string(), listener.address())).collect();
    let (controllers, listeners): (Vec<_>, Vec<_>) =
        listeners.into_iter().partition(|listener| listener.role == ListenerRole::Controller);
    let own: Vec<SocketAddr> = controllers.iter().map(|it| it.address()).collect();
    let voters = if config.is_controller {
        Some(quorum::voters(&*disk, &config, known_id.clone(), &own, &outgoing.controllers).await?)
    } else {
        None
    };
    // Other controllers may wait for this one, and it for them.
    let (early, controllers) = match &voters {
        Some(voters) if voters.are_several() || has_metadata(&*disk, &config.metadata_log_dir)? => {
            let early = EarlyListeners::serve(listen(controllers, &config)?, voters, &config);
            (Some(early), Vec::new())
        }
        _ => (None, controllers),
    };
    health.enter(Phase::Metadata);
    let setup = following(&config, String::new(), &[], &outgoing.controllers);
    let cluster_id = match (known_id, &voters) {
        (Some(id), _) => id,
        (None, Some(voters)) if voters.ids().next().is_none() => quorum::cluster_id(&setup).await,
        (None, Some(voters)) => {
            let new = properties::encode_uuid(Uuid::new_v4());
            voters.agree_on_cluster_id(new).await?
        }
        (None, None) => {
            let timeout = config.initial_broker_registration_timeout;
            let fetched = metadata::cluster_id(&setup, timeout).await;
            fetched.map_err(StartError::Metadata)?
        }
    };
    formatting::format_initial_controller(&*disk, &config, &cluster_id, now)?;
    let mut budget = DescriptorBudget::of_process(config.log_dirs.len());
    let registry = registry.map(|port| (port, budget.take_connections(REGISTRY_CONNECTIONS_MAX)));
    let console = console.map(|port| (port, budget.take_connections(CONSOLE_CONNECTIONS_MAX)));
    let (directories, unusable) = open_directories(&disk, &config, &cluster_id, budget.files, now)?;
    let remote_storage = config.tiering.as_ref().zip(directories.first());
    let remote_storage =
        remote_storage.map(|(tiering, first)| RemoteStorage::open(tiering, first.path()));
    let remote_storage =
        remote_storage.transpose().map_err(|err| StartError::Tiering(err.to_string()))?;

    let (open, added) = Listeners::new(addresses);
    let brokers_endpoints = open.endpoints(&config.advertised_listeners);
    let mut followed = None;
    let mut announcing = None;
    let (controller, images, active) = if let Some(voters) = voters {
        let home = metadata_dir::open(&disk, &config, &cluster_id, &directories, now)?;
        let endpoints = open.endpoints(&config.advertised_controller_listeners);
        if let Some(member) = &member {
            let home = (&*disk, &*home);
            let shown = (voters.clone(), Arc::clone(&health));
            let stopping = stopping.subscribe();
            announcing = Some(member.announce(home, &cluster_id, &endpoints, shown, stopping)?);
        }
        let setup = controller_config(
            &config,
            voters,
            &cluster_id,
            disk,
            home,
            endpoints,
            Arc::clone(&shared_config),
        );
        let controller = Controller::start_beside(setup, &directories)
            .await
            .map_err(|err| failed_directory(&directories).unwrap_or(err.into()))?;
        let controller = ActiveController::new(&config, controller, outgoing.brokers.clone());
        let decisions = controller.decisions();
        let images = decisions.images();
        let active = decisions.active_controller();
        (Some(controller), images, active)
    } else {
        let setup = following(&config, cluster_id, &directories, &outgoing.controllers);
        let metadata::FollowedMetadata { images, active, task } =
            metadata::follow(setup).await.map_err(StartError::Metadata)?;
        check_logs_belong_to(&images.current(), config.node_id, &directories)
            .map_err(StartError::Metadata)?;
        followed = Some(task);
        (None, images, active)
    };
    let security = [&outgoing.brokers, &outgoing.controllers];
    let router = Router::new(&config, images, active, security, stopping.subscribe());
    let link = ControllerLink::new(controller, router);

    let parts = BrokerParts {
        config: shared_config,
        link,
        directories,
        unusable,
        certificates,
        keys,
        outgoing,
        listeners: open,
        connections: Connections::new(budget.connections, address_limits),
        remote_storage,
        metrics,
        stopping,
    };
    let broker = Broker::new(parts, now)?;

    // A controller must be active before any broker can register.
    let controllers = match early {
        Some(early) => early.end().await,
        None => listen(controllers, broker.fixed_config())?,
    };
    let mut tasks = serve(&broker, controllers);
    tasks.extend(scrapes.into_iter().chain(announcing).chain([reloads]));
    collectors::register_quorum(&broker, followed.as_ref());
    tasks.extend(followed.map(|task| fail_with_metadata(&broker, task)));
    if let Some(controller) = broker.link().own() {
        tasks.push(fail_with_controller(&broker, controller));
        tasks.push(watch_sessions(&broker));
    }
    // The next steps can take long: the controllers may lack a majority, and logs may need recovery.
    collectors::register(&broker);
    collectors::space::register(broker.metrics(), &spaces);
    tokio::select! {
        joined = join_cluster(&broker, brokers_endpoints, member, &health, &mut tasks) => joined?,
        why = broker.failure() => return Err(StartError::Failed(why)),
    }
    tasks.extend(space::watch(&broker.host, &spaces));
    tasks.extend(serve(&broker, listen(listeners, broker.fixed_config())?));
    tasks.push(serve_added(&broker, added));
    let registry_address = registry.as_ref().map(|(port, _)| port.address());
    if let Some((port, connections)) = registry {
        tasks.push(port.serve_registry(&broker, connections)?);
    }
    let console_address = console.as_ref().map(|(port, _)| port.address());
    if let Some((port, connections)) = console {
        tasks.push(port.serve_console(&broker, connections)?);
    }
    warn_of_metadata(&broker);
    health.enter(Phase::Running(Arc::downgrade(&broker)));
    // Apache Kafka's words: the Testcontainers modules of Rust and of Java wait for these two lines.
    info!("Kafka Server started");
    info!("Transitioning from RECOVERY to RUNNING");
    if broker.fixed_config().is_set("zookeeper.connect") {
        // That of Python waits for the line of a broker with ZooKeeper.
        info!("[KafkaServer id={}] started", broker.node_id());
    }
    Ok(Running { broker, metrics_address, registry_address, console_address, tasks })
}

/// Registers, opens the logs, and returns when the cluster lets the broker serve. Without a majority of the controllers it waits.
async fn join_cluster(
    broker: &Arc<Broker>,
    endpoints: Vec<ListenerEndpoint>,
    member: Option<Member>,
    health: &Health,
    tasks: &mut Vec<JoinHandle<()>>,
) -> Result<(), StartError> {
    if broker.fixed_config().is_broker {
        health.enter(Phase::Registration);
        if let Some(member) = &member {
            member.wait_for_voters(broker).await;
        }
        check_acls_are_enforced(broker)?;
        broker.register(registration(broker, endpoints)).await??;
        tasks.push(send_heartbeats(broker));
        broker.is_registered().await;
        // The metadata is known to be recent only now. The first check spares the cluster a registration.
        check_acls_are_enforced(broker)?;
    }
    health.enter(Phase::Recovery);
    tasks.extend(background::start(broker).await);
    if broker.fixed_config().is_broker {
        health.enter(Phase::Fenced);
        broker.may_serve().await??;
        broker.raise_epochs_of_cut_logs().await?;
        for directory in broker.partitions().directories() {
            directory.note_serving()?;
        }
        if let Some(member) = &member {
            member.wait_for_brokers(broker).await;
        }
        if !broker.fixed_config().first_topics.is_empty() {
            tasks.push(task::spawn(Arc::clone(broker).create_first_topics()));
        }
    }
    Ok(())
}

/// A broker ignores the ACLs of its cluster only if the operator has set the authorizer to the empty string.
fn check_acls_are_enforced(broker: &Broker) -> Result<(), StartError> {
    let count = broker.image().acls.len();
    if 0 < count && !broker.fixed_config().is_set(error::AUTHORIZER) {
        return Err(StartError::UnenforcedAcls(count));
    }
    Ok(())
}

/// A directory that has failed since it was opened. The controller only says that it has stopped then.
fn failed_directory(directories: &[Arc<Directory>]) -> Option<StartError> {
    let failed = directories.iter().find(|directory| directory.is_offline())?;
    Some(StartError::Directory(storage::error::Error::Offline { dir: failed.path().to_owned() }))
}

/// The registration that this broker sends to the controller.
fn registration(broker: &Broker, endpoints: Vec<ListenerEndpoint>) -> BrokerRegistration {
    let config = broker.fixed_config();
    let link = broker.link();
    let directories = broker.partitions().directories();
    let mut features = features::tolerated();
    features.insert(recovery::FEATURE.to_owned(), (0, 1));
    features.insert(balancer::load::FEATURE.to_owned(), (0, 1));
    features.insert(handovers::FEATURE.to_owned(), (0, 1));
    features.insert(cluster::mirrors::FEATURE.to_owned(), (0, 1));
    if config.static_min_isr() != MinIsr::Fixed(1) {
        features.insert(min_isr::FEATURE.to_owned(), (0, 1));
    }
    if directories.iter().any(|it| it.ignores_case()) {
        features.insert(topics::IGNORES_CASE.to_owned(), (0, 1));
    }
    // A node that is the whole quorum sends no heartbeats, and no other could fence it.
    if config.uses_witnesses && !link.is_alone() {
        features.insert(witnesses::FEATURE.to_owned(), (0, 1));
    }
    BrokerRegistration {
        broker_id: config.node_id,
        cluster_id: link.router().image().cluster_id.to_string(),
        incarnation_id: Uuid::new_v4(),
        endpoints,
        features: features
            .into_iter()
            .map(|(name, (min, max))| SupportedFeature { name, min, max })
            .collect(),
        rack: config.broker_rack.clone(),
        log_dirs: directories.iter().map(|directory| directory.id()).collect(),
        previous_epoch: previous_epoch(directories),
        ready: true,
    }
}

/// The epoch this broker had when it last stopped in good order. All directories must say the same: one that
/// was not left clean may have lost records.
fn previous_epoch(directories: &[Arc<Directory>]) -> i64 {
    let mut epochs = directories.iter().map(|directory| directory.previous_broker_epoch());
    match epochs.next().flatten() {
        Some(first) if epochs.all(|epoch| epoch == Some(first)) => first,
        _ => -1,
    }
}

/// Checks the keys of every listener that offers Kerberos authentication.
fn check_keys(config: &Config) -> Result<(), StartError> {
    for (listener, sasl) in &config.sasl {
        for offer in sasl.mechanisms.values() {
            if let Users::Kerberos(service) = &offer.users {
                service
                    .check()
                    .map_err(|source| StartError::Keys { listener: listener.clone(), source })?;
            }
        }
    }
    Ok(())
}

/// The id of this node's cluster: the configured one, else the one in its directories, else the image's default. Without any, the other
/// nodes supply it, and a quorum that knows none begins a new cluster. A directory of another cluster is refused when it is opened.
fn known_cluster_id(disk: &dyn Disk, config: &Config) -> Result<Option<String>, StartError> {
    if config.cluster_id.is_some() && !config.has_cluster_id_of_image {
        return Ok(config.cluster_id.clone());
    }
    Ok(stored_cluster_id(disk, config)?.or_else(|| config.cluster_id.clone()))
}

pub(super) fn stored_cluster_id(
    disk: &dyn Disk,
    config: &Config,
) -> Result<Option<String>, StartError> {
    for path in config.all_dirs() {
        match directory::cluster_id(disk, path) {
            Ok(Some(id)) => return Ok(Some(id)),
            Ok(None) => (),
            // It is put aside when it is opened.
            Err(_) if *path != config.metadata_log_dir => (),
            Err(err) => return Err(err.into()),
        }
    }
    Ok(None)
}

/// Another process on the same directories has their addresses as well, and is the better explanation for one that is taken.
fn in_use(disk: &dyn Disk, config: &Config) -> Option<StartError> {
    let mut dirs = config.log_dirs.iter();
    let dir = dirs.find(|path| directory::is_in_use(disk, path))?.clone();
    Some(StartError::Directory(storage::error::Error::InUse { dir }))
}

/// Locks every log directory, and says which cannot be used: that is no reason not to start while another
/// works, as in Kafka, unless it is the one with the metadata log.
fn open_directories(
    disk: &Arc<dyn Disk>,
    config: &Config,
    cluster_id: &str,
    files_max: usize,
    now: i64,
) -> Result<(Vec<Arc<Directory>>, Vec<PathBuf>), StartError> {
    let identity = NodeIdentity { cluster_id: cluster_id.to_owned(), node_id: config.node_id };
    let open = |path: &Path| -> Result<Directory, storage::error::Error> {
        directory::create(&**disk, path)?;
        Directory::open(Arc::clone(disk), path, &identity, files_max, now)
    };
    let mut directories = Vec::new();
    let mut unusable = Vec::new();
    for path in &config.log_dirs {
        match open(path) {
            Ok(directory) => directories.push(Arc::new(directory)),
            Err(
                err @ (storage::error::Error::Io { .. } | storage::error::Error::NoRoom { .. }),
            ) if *path != config.metadata_log_dir => {
                error!(%err, dir = %path.display(), "the log directory is offline");
                unusable.push(path.clone());
            }
            Err(err) => return Err(err.into()),
        }
    }
    Ok((directories, unusable))
}

fn following(
    config: &Config,
    cluster_id: String,
    directories: &[Arc<Directory>],
    security: &ConnectionSecurity,
) -> metadata::FollowerSetup {
    let voters = config.controller_quorum_voters.iter();
    let voters = voters.map(|voter| metadata::ControllerAddress {
        id: Some(voter.id),
        address: format!("{}:{}", voter.host, voter.port),
    });
    let others = config.controller_quorum_bootstrap_servers.iter();
    let others =
        others.map(|address| metadata::ControllerAddress { id: None, address: address.clone() });
    metadata::FollowerSetup {
        node_id: config.node_id,
        cluster_id,
        directory: directories.first().map_or(Uuid::nil(), |it| it.id()),
        controllers: voters.chain(others).collect(),
        listener: config.controller_listener_name.clone(),
        security: security.clone(),
    }
}

fn warn_of_metadata(broker: &Broker) {
    for warning in warnings::of_replication(&broker.config(), &broker.image()) {
        warn!("{warning}");
    }
    if let Some(warning) = warnings::of_overridden_min_isr(broker.fixed_config(), &broker.config())
    {
        warn!("{warning}");
    }
    let cluster_id = broker.image().cluster_id.clone();
    if let Some(warning) = broker.fixed_config().warning_of_cluster_id(&cluster_id) {
        warn!("{warning}");
    }
    if let Some(warning) = warnings::of_rules(&broker.config(), &broker.image()) {
        error!("{warning}");
    }
}

/// Resolves the hosts of `max.connections.per.ip.overrides`.
async fn address_limits(config: &Config) -> Result<AddressLimits, StartError> {
    let limits = config.max_connections_per_ip_overrides.clone();
    let looked_up = task::spawn_blocking(move || AddressLimits::resolve(&limits));
    let resolved = looked_up.await.expect("looking up does not panic");
    resolved.map_err(|UnresolvedHost { host, source }| StartError::Host {
        key: OWN_LIMITS,
        host,
        source,
    })
}

fn controller_config(
    config: &Config,
    voters: QuorumHandle,
    cluster_id: &str,
    disk: Arc<dyn Disk>,
    home: Arc<Directory>,
    endpoints: Vec<ListenerEndpoint>,
    shared: Arc<ArcSwap<Config>>,
) -> ControllerConfig {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let accounts = config.first_accounts.iter().map(|it| {
        let credential =
            ScramCredential::new(it.hash, &it.password, new_salt(), *ITERATIONS.start());
        credential_record(&it.user, it.hash, credential)
    });
    ControllerConfig {
        node_id: config.node_id,
        voters,
        cluster_id: cluster_id.to_owned(),
        directory: home,
        disk,
        log: config.metadata_log(),
        history: MetadataRetention {
            bytes: config.metadata_max_retention_bytes,
            ms: config.metadata_max_retention_ms,
        },
        snapshot_bytes: config.metadata_log_max_record_bytes_between_snapshots,
        snapshot_interval_ms: millis(config.metadata_log_max_snapshot_interval),
        endpoints,
        is_broker: config.is_broker,
        supported_features: features::supported(),
        features: features::initial(),
        accounts: accounts.collect(),
        defaults: TopicDefaults {
            partition_count: config.num_partitions,
            replication_factor: config.chosen_replication_factor(),
        },
        rules: Arc::new(ConfigValidator::new(shared)),
    }
}

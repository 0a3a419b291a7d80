# Three nodes without Helm, each a broker and a controller. docs/kubernetes.md says how to run them.
---
# Gives each pod its DNS name.
apiVersion: v1
kind: Service
metadata:
  name: sordini-nodes
  labels:
    app.kubernetes.io/name: sordini
spec:
  clusterIP: None
  # The nodes become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: sordini
  ports:
    - name: kafka
      port: 9092
    - name: controller
      port: 9093
    - name: metrics
      port: 9404
---
# The bootstrap address. After their first request, clients connect to the pods by name.
apiVersion: v1
kind: Service
metadata:
  name: sordini
  labels:
    app.kubernetes.io/name: sordini
spec:
  selector:
    app.kubernetes.io/name: sordini
  ports:
    - name: kafka
      port: 9092
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sordini
  labels:
    app.kubernetes.io/name: sordini
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: sordini
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sordini
  labels:
    app.kubernetes.io/name: sordini
spec:
  # These pods are the voters below. Further brokers get a StatefulSet of their own.
  replicas: 3
  serviceName: sordini-nodes
  # A new cluster begins only when all three run. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: sordini
      app.kubernetes.io/component: combined
  template:
    metadata:
      labels:
        app.kubernetes.io/name: sordini
        app.kubernetes.io/component: combined
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9404"
        prometheus.io/path: /metrics
    spec:
      automountServiceAccountToken: false
      # A Service named kafka would set KAFKA_PORT and other variables that the node reads as its configuration.
      enableServiceLinks: false
      # A broker waits up to 300 seconds for others to take over its partitions, and then syncs its logs.
      terminationGracePeriodSeconds: 360
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        # Otherwise every start changes the owner of every segment.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: sordini
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: sordini
      containers:
        - name: sordini
          # Replace this with the name under which you have pushed the image. The domain .invalid never resolves.
          image: registry.invalid/sordini:0.5.0
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: DOMAIN
              value: sordini-nodes.$(POD_NAMESPACE).svc.cluster.local
            # The image's default is the same for all clusters. Without an id, new nodes agree on a random one.
            - name: CLUSTER_ID
              value: ""
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: KAFKA_PROCESS_ROLES
              value: broker,controller
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: 0@sordini-0.$(DOMAIN):9093,1@sordini-1.$(DOMAIN):9093,2@sordini-2.$(DOMAIN):9093
            - name: KAFKA_CONTROLLER_LISTENER_NAMES
              value: CONTROLLER
            - name: KAFKA_LISTENERS
              value: PLAINTEXT://:9092,CONTROLLER://:9093
            - name: KAFKA_ADVERTISED_LISTENERS
              value: PLAINTEXT://$(POD_NAME).$(DOMAIN):9092
            # The root of a volume may hold lost+found, which does not belong in a log directory.
            - name: KAFKA_LOG_DIRS
              value: /var/lib/kafka/data/logs
            - name: KAFKA_DEFAULT_REPLICATION_FACTOR
              value: "3"
            - name: KAFKA_MIN_INSYNC_REPLICAS
              value: "2"
          ports:
            - name: kafka
              containerPort: 9092
            - name: controller
              containerPort: 9093
            - name: metrics
              containerPort: 9404
          # Until this passes the pod is not ready, so neither an update nor a drain takes the next one.
          startupProbe:
            httpGet:
              path: /health/rollout
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 10
            # A day, because an empty volume can take hours to fill. Then the container is restarted and goes on copying.
            failureThreshold: 43200
          livenessProbe:
            httpGet:
              path: /health/live
              port: metrics
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /health/ready
              port: metrics
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          # The memory limit includes the page cache, which serves consumers. There is no CPU limit, because throttling stalls
          # all threads, and a node that is silent for a second is fenced.
          resources:
            requests:
              cpu: "1"
              memory: 2Gi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/kafka/data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 100Gi

# Three members on three nodes, and their continuous backup. Clients in the same namespace connect to
# https://driftless:2379. docs/guides/statefulset.md creates the image and the Secrets.
apiVersion: v1
kind: Service
metadata:
  name: driftless
  labels: &labels
    app.kubernetes.io/name: driftless
spec:
  selector: *labels
  ports:
    - name: client
      port: 2379
---
# Gives each member a stable DNS name, also before it is ready, so that the members can connect to
# each other.
apiVersion: v1
kind: Service
metadata:
  name: driftless-members
  labels:
    app.kubernetes.io/name: driftless
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: driftless
  ports:
    - name: peer
      port: 2380
    - name: client
      port: 2379
---
# Maintenance of the nodes may stop only one member at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: driftless
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: driftless
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: driftless
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: driftless
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
      ports:
        - port: client
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: driftless
      ports:
        - port: peer
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: driftless
  labels:
    app.kubernetes.io/name: driftless
spec:
  serviceName: driftless-members
  replicas: 3
  podManagementPolicy: Parallel
  # A new pod has a new address, and the DNS cache of a peer can take 30 seconds to learn it.
  minReadySeconds: 35
  selector:
    matchLabels:
      app.kubernetes.io/name: driftless
  template:
    metadata:
      labels:
        app.kubernetes.io/name: driftless
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      # Variables for the Services would begin with DRIFTLESS_.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: driftless
      containers:
        - name: driftless
          image: driftless:0.3.0
          args: [serve]
          env:
            - name: ETCD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: ETCD_DATA_DIR
              value: /var/lib/driftless/data
            - name: ETCD_LISTEN_CLIENT_URLS
              value: https://0.0.0.0:2379
            - name: ETCD_LISTEN_PEER_URLS
              value: https://0.0.0.0:2380
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: https://$(ETCD_NAME).driftless-members:2379
            # These are used only at the first start.
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: https://$(ETCD_NAME).driftless-members:2380
            - name: ETCD_INITIAL_CLUSTER
              value: "driftless-0=https://driftless-0.driftless-members:2380,\
                driftless-1=https://driftless-1.driftless-members:2380,\
                driftless-2=https://driftless-2.driftless-members:2380"
            - name: ETCD_AUTO_COMPACTION_RETENTION
              value: 1h
            # A deleted volume does not return. The member that lost it must also ask for this.
            - name: ETCD_READMIT_LOST_DISKS
              value: "true"
            - name: ETCD_LISTEN_METRICS_URLS
              value: http://0.0.0.0:2381
            - name: ETCD_CERT_FILE
              value: /tls/server/tls.crt
            - name: ETCD_KEY_FILE
              value: /tls/server/tls.key
            - name: ETCD_TRUSTED_CA_FILE
              value: /tls/server/ca.crt
            - name: ETCD_CLIENT_CERT_AUTH
              value: "true"
            - name: ETCD_PEER_CERT_FILE
              value: /tls/peer/tls.crt
            - name: ETCD_PEER_KEY_FILE
              value: /tls/peer/tls.key
            - name: ETCD_PEER_TRUSTED_CA_FILE
              value: /tls/peer/ca.crt
            - name: ETCD_PEER_CLIENT_CERT_AUTH
              value: "true"
            # A new pod has a new address, which DNS caches learn late. Only members have this CA.
            - name: ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION
              value: "true"
            # For `kubectl exec POD -- driftless ...`.
            - name: DRIFTLESS_ENDPOINTS
              value: https://localhost:2379
            - name: DRIFTLESS_CACERT
              value: /tls/server/ca.crt
            - name: DRIFTLESS_CERT
              value: /tls/server/tls.crt
            - name: DRIFTLESS_KEY
              value: /tls/server/tls.key
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
            - name: metrics
              containerPort: 2381
          # The timeouts are longer than an election, and the start may take ten minutes.
          startupProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 300
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 5
            timeoutSeconds: 10
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/driftless
            - name: server
              mountPath: /tls/server
            - name: peer
              mountPath: /tls/peer
      volumes:
        - name: server
          secret:
            secretName: driftless-server
        - name: peer
          secret:
            secretName: driftless-peer
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: driftless-backup
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 50Gi
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: driftless-backup
spec:
  replicas: 1
  # Only one process may write the backup.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: driftless-backup
  template:
    metadata:
      labels:
        app.kubernetes.io/name: driftless-backup
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: backup
          image: driftless:0.3.0
          args: [backup, run, /backup/data, --keep=7d]
          env:
            - name: DRIFTLESS_ENDPOINTS
              value: "https://driftless-0.driftless-members:2379,\
                https://driftless-1.driftless-members:2379,\
                https://driftless-2.driftless-members:2379"
            - name: DRIFTLESS_CACERT
              value: /tls/ca.crt
            - name: DRIFTLESS_CERT
              value: /tls/tls.crt
            - name: DRIFTLESS_KEY
              value: /tls/tls.key
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: backup
              mountPath: /backup
            - name: tls
              mountPath: /tls
      volumes:
        - name: backup
          persistentVolumeClaim:
            claimName: driftless-backup
        - name: tls
          secret:
            secretName: driftless-backup

# Three members on three nodes, for clients in the same namespace: http://driftless:2379.
#
#   kubectl apply -f driftless.yaml
#
# The peer port is open to the members only. Neither port is encrypted.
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
    - ports:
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
  selector:
    matchLabels:
      app.kubernetes.io/name: driftless
  template:
    metadata:
      labels:
        app.kubernetes.io/name: driftless
    spec:
      terminationGracePeriodSeconds: 30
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
          image: driftless:0.1.2
          args: [serve]
          env:
            - name: ETCD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: ETCD_DATA_DIR
              value: /var/lib/driftless/data
            - name: ETCD_LISTEN_CLIENT_URLS
              value: http://0.0.0.0:2379
            - name: ETCD_LISTEN_PEER_URLS
              value: http://0.0.0.0:2380
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: http://$(ETCD_NAME).driftless-members:2379
            # These are used only at the first start.
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: http://$(ETCD_NAME).driftless-members:2380
            - name: ETCD_INITIAL_CLUSTER
              value: "driftless-0=http://driftless-0.driftless-members:2380,\
                driftless-1=http://driftless-1.driftless-members:2380,\
                driftless-2=http://driftless-2.driftless-members:2380"
            - name: ETCD_AUTO_COMPACTION_MODE
              value: periodic
            - name: ETCD_AUTO_COMPACTION_RETENTION
              value: 1h
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
          startupProbe:
            httpGet:
              path: /livez
              port: client
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet:
              path: /livez
              port: client
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: client
            periodSeconds: 5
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
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi

# Three pods of the example, behind the address journal:80. docs/library/kubernetes.md builds the image.
apiVersion: v1
kind: Service
metadata:
  name: journal
spec:
  selector:
    app: journal
  ports:
    - name: http
      port: 80
      targetPort: http
    - name: clients
      port: 8000
---
# Gives each pod a stable name, also before it is ready, so that the members can reach each other.
apiVersion: v1
kind: Service
metadata:
  name: journal-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: journal
  ports:
    - name: peers
      port: 7000
---
# Whoever reaches the peer port can join and read all data.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: journal
spec:
  podSelector:
    matchLabels:
      app: journal
  ingress:
    - ports:
        - port: http
        - port: clients
    - from:
        - podSelector:
            matchLabels:
              app: journal
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: journal
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: journal
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: journal
spec:
  serviceName: journal-peers
  replicas: 3
  # No pod becomes ready alone, so Kubernetes must not wait for one before it starts the next.
  podManagementPolicy: Parallel
  # A new pod has a new address, and the DNS cache of a peer can take 30 seconds to learn it.
  minReadySeconds: 35
  selector:
    matchLabels:
      app: journal
  template:
    metadata:
      labels:
        app: journal
    spec:
      securityContext:
        runAsUser: 65532
        fsGroup: 65532
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          # A control plane node takes no pod, so it must not count.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app: journal
      containers:
        - name: journal
          image: journal:1
          env:
            - name: POD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: PEER_ADDRESS
              value: $(POD).journal-peers:7000
            # This list stays the same when the number of replicas changes.
            - name: INITIAL_MEMBERS
              value: journal-0.journal-peers:7000,journal-1.journal-peers:7000,journal-2.journal-peers:7000
            - name: DATA_DIR
              value: /data
            - name: LISTEN_PEERS
              value: 0.0.0.0:7000
            - name: LISTEN_CLIENTS
              value: 0.0.0.0:8000
            - name: LISTEN_HTTP
              value: 0.0.0.0:9000
          ports:
            - name: peers
              containerPort: 7000
            - name: clients
              containerPort: 8000
            - name: http
              containerPort: 9000
          readinessProbe:
            httpGet:
              path: /ready
              port: http
            periodSeconds: 2
            timeoutSeconds: 4
          lifecycle:
            # The Service needs a moment to stop sending new connections to this pod.
            preStop:
              sleep:
                seconds: 3
          volumeMounts:
            - name: data
              mountPath: /data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 2Gi

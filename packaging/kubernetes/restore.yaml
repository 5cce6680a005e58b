# Creates the volume of one member from the backup. docs/guides/statefulset.md applies this file
# once for each member. Give the volume the size and the class that it has in driftless.yaml.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: VOLUME
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 20Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: driftless-restore
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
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
        - name: restore
          image: driftless:0.1.4
          args:
            - backup
            - restore
            - /backup/data
            - --data-dir=/var/lib/driftless/data
            - --name=driftless-NUMBER
            - --initial-advertise-peer-urls=https://driftless-NUMBER.driftless-members:2380
            - "--initial-cluster=driftless-0=https://driftless-0.driftless-members:2380,\
              driftless-1=https://driftless-1.driftless-members:2380,\
              driftless-2=https://driftless-2.driftless-members:2380"
            - --bump-revision=1000000000
            - --mark-compacted
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: backup
              mountPath: /backup
            - name: data
              mountPath: /var/lib/driftless
      volumes:
        - name: backup
          persistentVolumeClaim:
            claimName: driftless-backup
        - name: data
          persistentVolumeClaim:
            claimName: VOLUME

# Runs one command with the volumes of a member and of the backup. docs/guides/statefulset.md applies
# this file for a restore and its undo. Give the volume the size and the class that it has in driftless.yaml.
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
          image: driftless:0.3.0
          args: [ARGUMENTS]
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

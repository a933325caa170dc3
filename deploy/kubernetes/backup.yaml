# Backs up the cluster of kv.yaml every night, and keeps the latest seven backups.
#
#   kubectl create configmap kv-backup --from-file=deploy/backup.sh
#   kubectl apply -f deploy/kubernetes/backup.yaml
#
# If the cluster has users, also store the token of an administrator:
#
#   kubectl create secret generic kv-backup --from-file=token=backup.token

apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: kv-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 50Gi }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: kv-backup
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: backup
              image: kv:0.3.0
              command: ["sh", "-ec"]
              args:
                - |
                  if [ -f /mnt/token/token ]; then export KV_TOKEN_FILE=/mnt/token/token; fi
                  exec sh /mnt/script/backup.sh /mnt/backups 7
              env:
                - { name: KV_ADDR, value: "kv:7101" }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backups, mountPath: /mnt/backups }
                - { name: script, mountPath: /mnt/script, readOnly: true }
                - { name: token, mountPath: /mnt/token, readOnly: true }
          volumes:
            - name: backups
              persistentVolumeClaim: { claimName: kv-backups }
            - name: script
              configMap: { name: kv-backup }
            - name: token
              secret: { secretName: kv-backup, optional: true }

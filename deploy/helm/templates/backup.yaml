{{- define "kv.backupPod" -}}
{{ include "kv.pod" . }}
automountServiceAccountToken: false
volumes:
  {{- include "kv.volumes" . | nindent 2 }}
  - name: backups
    persistentVolumeClaim: { claimName: {{ .Values.backup.claim | quote }} }
containers:
  - name: backup
    {{- include "kv.container" . | nindent 4 }}
    env:
      {{- include "kv.env" . | nindent 6 }}
      - { name: KV_ADDR, value: {{ include "kv.addresses" . | quote }} }
      - { name: KV_ADMIN_PASSWORD_FILE, value: /mnt/secret/admin.password }
    workingDir: /mnt/backups
    volumeMounts:
      {{- include "kv.mounts" . | nindent 6 }}
      - { name: backups, mountPath: /mnt/backups }
{{- end }}
{{- if and .Values.backup.claim .Values.restore }}
# Gives access to the backups during a restore. No new ones push them out meanwhile.
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-backups
spec:
  terminationGracePeriodSeconds: 1
  {{- include "kv.backupPod" . | nindent 2 }}
      command: [sleep, infinity]
{{- else if .Values.backup.claim }}
{{- if lt (int .Values.backup.keep) 1 }}
{{- fail "the value backup.keep must be at least 1" }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name }}-backup
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        spec:
          restartPolicy: Never
          {{- include "kv.backupPod" . | nindent 10 }}
              command: [kv-backup, /mnt/backups, {{ .Values.backup.keep | quote }}]
{{- end }}

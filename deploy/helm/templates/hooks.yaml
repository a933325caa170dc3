apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}-hooks
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .Release.Name }}-hooks
rules:
  - { apiGroups: [""], resources: [pods, persistentvolumeclaims], verbs: [list, delete] }
  - { apiGroups: [""], resources: [pods], verbs: [patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Release.Name }}-hooks
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}-hooks }
subjects: [{ kind: ServiceAccount, name: {{ .Release.Name }}-hooks }]
{{- range $script, $when := dict "shrink" "pre-upgrade,pre-rollback" "update" "post-install,post-upgrade,post-rollback" }}
{{- with $ }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-{{ $script }}
  annotations:
    helm.sh/hook: {{ $when }}
    # The job stays for its log, until the next upgrade.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 1
  ttlSecondsAfterFinished: 86400
  template:
    spec:
      {{- include "kv.pod" . | nindent 6 }}
      serviceAccountName: {{ .Release.Name }}-hooks
      restartPolicy: Never
      # A shell as process 1 ignores SIGTERM.
      terminationGracePeriodSeconds: 1
      containers:
        - name: {{ $script }}
          {{- include "kv.container" . | nindent 10 }}
          # The mounted scripts may still be those of the previous release.
          command: [sh, -c, {{ .Files.Get (print "scripts/" $script ".sh") | replace "$" "$$" | toJson }}]
          env:
            {{- include "kv.env" . | nindent 12 }}
            - { name: KV_ADDR, value: {{ include "kv.addresses" . | quote }} }
            - { name: NODES, value: {{ .Values.nodes | quote }} }
            - { name: RESTORE, value: {{ .Values.restore | quote }} }
            - { name: TEMPLATE, value: {{ include "kv.template" . | quote }} }
            {{- if and .Values.monitoring.enabled (not .Values.restore) }}
            - { name: MONITORING, value: "true" }
            {{- end }}
          volumeMounts: {{ include "kv.mounts" . | nindent 12 }}
      volumes: {{ include "kv.volumes" . | nindent 8 }}
{{- end }}
{{- end }}

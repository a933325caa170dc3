{{- if .Values.zoneLabel }}
{{- $name := print .Release.Namespace "-" .Release.Name "-zone" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}-zone
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
rules:
  - { apiGroups: [""], resources: [nodes], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }} }
subjects: [{ kind: ServiceAccount, name: {{ .Release.Name }}-zone, namespace: {{ .Release.Namespace }} }]
{{- end }}

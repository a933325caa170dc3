{{- define "kv.labels" -}}
app.kubernetes.io/name: kv
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The Secret with the certificates. */}}
{{- define "kv.secret" -}}
{{ .Values.existingSecret | default (print .Release.Name "-tls") }}
{{- end }}

{{/* What all pods have in common, besides their containers and volumes. */}}
{{- define "kv.pod" -}}
# The variables of services would begin with KV_, like the options of a node.
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- define "kv.container" -}}
image: {{ .Values.image | quote }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "kv.env" -}}
- { name: RELEASE, value: {{ .Release.Name | quote }} }
- { name: NAMESPACE, value: {{ .Release.Namespace | quote }} }
- { name: KV_CA_FILE, value: /mnt/secret/ca.crt }
- { name: KV_TOKEN_FILE, value: /tmp/admin.token }
{{- end }}

{{/* For clients. The nodes of a cluster without a majority are not ready, so the service would have none. */}}
{{- define "kv.addresses" -}}
{{- range $number := until 3 }}{{ if $number }},{{ end -}}
https://{{ $.Release.Name }}-{{ $number }}.{{ $.Release.Name }}-nodes.{{ $.Release.Namespace }}.svc:7101
{{- end }}
{{- end }}

{{- define "kv.mounts" -}}
- { name: secret, mountPath: /mnt/secret, readOnly: true }
- { name: scripts, mountPath: /mnt/scripts, readOnly: true }
- { name: tmp, mountPath: /tmp }
{{- end }}

{{- define "kv.volumes" -}}
- name: secret
  projected:
    defaultMode: 0440
    sources:
      - secret: { name: {{ include "kv.secret" . | quote }} }
      {{- if not .Values.existingSecret }}
      - secret: { name: {{ .Release.Name | quote }} }
      {{- end }}
- name: scripts
  configMap: { name: {{ .Release.Name }}-scripts, defaultMode: 0555 }
- name: tmp
  emptyDir: { medium: Memory }
{{- end }}

{{/* Changes whenever the pods of the nodes must be replaced. */}}
{{- define "kv.template" -}}
{{ cat (include "kv.node" .) (.Files.Get "scripts/node.sh") | sha256sum | trunc 16 }}
{{- end }}

{{/* The pod of a node. */}}
{{- define "kv.node" -}}
{{ include "kv.pod" . }}
automountServiceAccountToken: false
# Otherwise kv would be process 1, which no signal from inside the pod can stop.
shareProcessNamespace: true
topologySpreadConstraints:
  {{- range compact (list .Values.zoneLabel "kubernetes.io/hostname") }}
  - topologyKey: {{ . }}
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{ include "kv.labels" $ | nindent 8 }}
  {{- end }}
{{- if .Values.zoneLabel }}
serviceAccountName: {{ .Release.Name }}-zone
initContainers:
  - name: zone
    {{- include "kv.container" . | nindent 4 }}
    command: [sh, /mnt/scripts/zone.sh]
    env:
      - { name: ZONE_LABEL, value: {{ .Values.zoneLabel | quote }} }
      - name: MACHINE
        valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
    volumeMounts:
      {{- include "kv.mounts" . | nindent 6 }}
      - { name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
{{- end }}
containers:
  - name: kv
    {{- include "kv.container" . | nindent 4 }}
    command: [sh, /mnt/scripts/node.sh]
    env:
      {{- include "kv.env" . | nindent 6 }}
      - name: KV_NAME
        valueFrom: { fieldRef: { fieldPath: metadata.name } }
      - { name: KV_ADDR, value: "https://localhost:7101" }
      - { name: PATH, value: "/usr/local/bin:/usr/bin:/bin:/mnt/scripts" }
      - { name: PARTITIONS, value: {{ .Values.partitions | quote }} }
      - { name: KV_PLAIN_HTTP_FROM, value: {{ .Values.plainHttpFrom | quote }} }
      - { name: KV_ALLOW_HOST, value: {{ include "kv.names" . | quote }} }
      {{- if .Values.restore }}
      - { name: RESTORE, value: "true" }
      {{- end }}
      {{- range $name, $value := .Values.env }}
      - { name: {{ $name | quote }}, value: {{ $value | quote }} }
      {{- end }}
    ports: [{ name: kv, containerPort: 7101 }]
    # There is no liveness probe: a node that cannot go on ends by itself.
    readinessProbe:
      httpGet: { path: /ready, port: kv }
      periodSeconds: 2
      timeoutSeconds: 3
    # The service sends clients to a deleted pod until every machine has learnt of the deletion.
    lifecycle:
      preStop: { exec: { command: [sleep, "3"] } }
    resources: {{ toJson .Values.resources }}
    volumeMounts:
      {{- include "kv.mounts" . | nindent 6 }}
      - { name: data, mountPath: /mnt/data }
volumes:
  {{- include "kv.volumes" . | nindent 2 }}
  {{- if .Values.zoneLabel }}
  - name: account
    projected:
      sources:
        - serviceAccountToken: { path: token }
        - configMap: { name: kube-root-ca.crt }
  {{- end }}
{{- end }}

{{/* The names of the two services, separated by commas. */}}
{{- define "kv.names" -}}
{{- $names := .Values.extraNames }}
{{- range $service := list .Release.Name (print .Release.Name "-nodes") }}
{{- $full := print $service "." $.Release.Namespace }}
{{- $names = concat $names (list $service $full (print $full ".svc") (print $full ".svc." $.Values.clusterDomain)) }}
{{- end }}
{{- join "," $names }}
{{- end }}

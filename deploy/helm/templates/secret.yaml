{{- if not .Values.existingSecret }}
{{- $authority := (lookup "v1" "Secret" .Release.Namespace (print .Release.Name "-authority")).data }}
{{- if not $authority }}
{{- $new := genCA "kv authority" 7300 }}
{{- $authority = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) }}
{{- end }}
{{- /* Each upgrade renews the certificates. Nodes read them again by themselves. */}}
{{- $signer := buildCustomCert (get $authority "tls.crt") (get $authority "tls.key") }}
{{- $pods := print "*." .Release.Name "-nodes." .Release.Namespace ".svc" }}
{{- $names := concat (include "kv.names" . | splitList ",") (list "localhost" $pods (print $pods "." .Values.clusterDomain)) }}
{{- $addresses := list "127.0.0.1" }}
{{- range .Values.extraNames }}
{{- if regexMatch "^[0-9.]+$" . }}{{ $addresses = append $addresses . }}{{ $names = without $names . }}{{ end }}
{{- end }}
{{- $node := genSignedCert "kv node" $addresses $names 730 $signer }}
{{- if not (lookup "v1" "Secret" .Release.Namespace .Release.Name) }}
# As a hook, it is no part of the release. So it outlasts that, and no rollback brings an old password back.
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}
  annotations: { helm.sh/hook: pre-install, helm.sh/hook-delete-policy: hook-failed }
stringData:
  cluster.secret: {{ randAlphaNum 43 | quote }}
  admin.password: {{ randAlphaNum 32 | quote }}
{{- end }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ .Release.Name }}-tls
data:
  ca.crt: {{ get $authority "tls.crt" }}
  tls.crt: {{ b64enc $node.Cert }}
  tls.key: {{ b64enc $node.Key }}
---
# For applications, which must not get the key of the nodes.
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-ca
data:
  ca.crt: {{ get $authority "tls.crt" }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ .Release.Name }}-authority
  annotations: { helm.sh/resource-policy: keep }
data: {{ toJson $authority }}
{{- if .Values.monitoring.enabled }}
{{- $client := genSignedCert "prometheus" nil nil 730 $signer }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ .Release.Name }}-prometheus
data:
  ca.crt: {{ get $authority "tls.crt" }}
  tls.crt: {{ b64enc $client.Cert }}
  tls.key: {{ b64enc $client.Key }}
{{- end }}
{{- end }}

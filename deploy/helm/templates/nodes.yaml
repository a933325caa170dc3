{{- if lt (int .Values.nodes) 3 }}
{{- fail "the value nodes must be at least 3, because the first three pods found the cluster" }}
{{- end }}
# Gives each node a stable name.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
spec:
  clusterIP: None
  # Nodes become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {{ include "kv.labels" . | nindent 4 }}
  ports: [{ name: kv, port: 7101 }]
---
# Sends clients to the nodes that are ready, and are not about to be removed.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  selector:
    {{- include "kv.labels" . | nindent 4 }}
    kv/serves: "true"
  ports: [{ name: kv, port: 7101 }]
---
# With three replicas, every key keeps its quorum while one node is down.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "kv.labels" . | nindent 6 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-scripts
data: {{ (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ .Values.nodes }}
  # No node is ready without a quorum, so none may wait for another to be ready before it starts.
  podManagementPolicy: Parallel
  # Kubernetes would stop a healthy pod while another is ill. So scripts/update.sh replaces them instead.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: {{ include "kv.labels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kv.labels" . | nindent 8 }}
        kv/serves: "true"
        kv/template: {{ include "kv.template" . | quote }}
    spec: {{ include "kv.node" . | nindent 6 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.storage.size | quote }} }

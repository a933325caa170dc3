# A cluster of three nodes for Kubernetes. Build the image from the Dockerfile, push it, and enter its name below.
# Then create the cluster secret and the nodes:
#
#   kv secret cluster.secret
#   kubectl create secret generic kv --from-file=cluster=cluster.secret
#   kubectl apply -f deploy/kubernetes/kv.yaml
#
# Clients in the namespace use http://kv:7101. Every pod that reaches this port can read and change everything
# until you run `kv auth enable`. docs/scaling.md explains how to add and remove nodes, and
# docs/runbook.md how to upgrade and restore them.

# Gives each node a stable name, such as kv-0.kv-nodes.
apiVersion: v1
kind: Service
metadata:
  name: kv-nodes
spec:
  clusterIP: None
  # Nodes become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: kv }
  ports: [{ name: kv, port: 7101 }]
---
# Sends clients to the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: kv
spec:
  selector: { app.kubernetes.io/name: kv }
  ports: [{ name: kv, port: 7101 }]
---
# With three replicas, every key keeps its quorum while one node is down.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kv
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: kv }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kv
spec:
  serviceName: kv-nodes
  replicas: 3
  # No node is ready without a quorum, so none may wait for another to be ready before it starts.
  podManagementPolicy: Parallel
  # An update restarts one node at a time, and gives it a moment to catch up.
  updateStrategy: { type: RollingUpdate }
  minReadySeconds: 15
  selector:
    matchLabels: { app.kubernetes.io/name: kv }
  template:
    metadata:
      labels: { app.kubernetes.io/name: kv }
    spec:
      automountServiceAccountToken: false
      # The variables of these services would begin with KV_, like the options of a node.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: kv }
      containers:
        - name: kv
          image: kv:0.3.0
          command: ["sh", "-ec"]
          args:
            - |
              # A node accepts only a secret file that no other user can read.
              install -m 600 /mnt/secret/cluster /mnt/private/cluster
              # The first three nodes found the cluster, and all others join it.
              case $KV_NAME in
              kv-[012]) export KV_CLUSTER=kv-0@kv-0.kv-nodes:7101,kv-1@kv-1.kv-nodes:7101,kv-2@kv-2.kv-nodes:7101 ;;
              *) export KV_JOIN=kv-0.kv-nodes:7101,kv-1.kv-nodes:7101,kv-2.kv-nodes:7101 ;;
              esac
              exec kv node --advertise $KV_NAME.kv-nodes:7101 --data /mnt/data/node \
                --secret-file /mnt/private/cluster --partitions 256
          env:
            - name: KV_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: NAMESPACE
              valueFrom:
                fieldRef: { fieldPath: metadata.namespace }
            - name: KV_ALLOW_HOST
              value: kv,kv.$(NAMESPACE),kv.$(NAMESPACE).svc,kv.$(NAMESPACE).svc.cluster.local
          ports: [{ name: kv, containerPort: 7101 }]
          # There is no liveness probe: a node that cannot go on ends by itself.
          readinessProbe:
            httpGet: { path: /ready, port: kv }
            periodSeconds: 5
            timeoutSeconds: 3
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            # The node takes three quarters of this as its memory budget.
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /mnt/data }
            - { name: secret, mountPath: /mnt/secret, readOnly: true }
            - { name: private, mountPath: /mnt/private }
      volumes:
        - name: secret
          secret: { secretName: kv }
        - name: private
          emptyDir: { medium: Memory }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }

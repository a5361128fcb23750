# One shard of three replicas on disk. docs/kubernetes.md has the steps.

apiVersion: v1
kind: ConfigMap
metadata:
  name: db
data:
  # The members with which `mako-raft init` creates the shard. Afterwards they only help a pod to find
  # it, so this file needs no change when the shard grows or shrinks.
  shard.yml: |
    site:
      server:
        - ["db-0:7000", "db-1:7000", "db-2:7000"]
    host:
      db-0: db-0.db
      db-1: db-1.db
      db-2: db-2.db
    raft:
      bootstrap: manual
      data_dir: /data/raft
      control_port: 7001
      # A new pod's own DNS record may still have its former address.
      listen: "*"
      preferred_leader: none
      busy_poll_us: 0
      tls:
        ca: /certs/ca.pem
        cert: /certs/{process}.pem
        key: /certs/{process}.key
---
# Gives each pod a DNS record, which its peers need before it can become ready.
apiVersion: v1
kind: Service
metadata:
  name: db
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: db}
  ports:
    - {name: peers, port: 7000}
    - {name: status, port: 7001}
---
apiVersion: v1
kind: Service
metadata:
  name: db-leader
spec:
  selector: {app: db, leader: "true"}
  ports:
    - {name: http, port: 8080}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: db
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: db}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
spec:
  serviceName: db
  replicas: 3
  # No pod is ready without a majority, so they must not start one after the other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: db}
  template:
    metadata:
      labels: {app: db}
      annotations: {kubectl.kubernetes.io/default-container: db}
    spec:
      serviceAccountName: db
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          # In production, make this requiredDuringSchedulingIgnoredDuringExecution.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: db}
      containers:
        - name: db
          image: mako-raft-service:1
          args: [/etc/mako-raft/shard.yml, $(POD), "0.0.0.0:8080", --password-file, /password/password]
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            # With the namespace in the name, a copy in another one can never join this shard.
            - name: MAKO_RAFT_SHARD_NAME
              value: $(NAMESPACE).db
          ports:
            - {name: peers, containerPort: 7000}
            - {name: status, containerPort: 7001}
            - {name: http, containerPort: 8080}
          # A replica reads its whole Raft log before it opens the status port.
          startupProbe:
            httpGet: {path: /live, port: status}
            periodSeconds: 1
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /live, port: status}
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: status}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec:
                command: [mako-raft, drain, -f, /etc/mako-raft/shard.yml, --timeout, "30"]
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 256Mi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/mako-raft, readOnly: true}
            - {name: certs, mountPath: /certs, readOnly: true}
            - {name: password, mountPath: /password, readOnly: true}
        # A pod has only one readiness, so the service for the leader selects by a label instead.
        - name: label
          image: mako-raft-service:1
          command:
            - bash
            - -c
            - |
              trap exit TERM
              account=/var/run/secrets/kubernetes.io/serviceaccount
              api=https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT/api/v1
              while true; do
                leads=false
                curl -sf -m 2 -o /dev/null http://127.0.0.1:7001/leader && leads=true
                if [ "$leads" != "$labelled" ]; then
                  curl -sSf -m 5 -o /dev/null -X PATCH --cacert $account/ca.crt \
                    -H @<(echo "Authorization: Bearer $$(<$account/token)") \
                    -H 'Content-Type: application/merge-patch+json' \
                    -d "{\"metadata\": {\"labels\": {\"leader\": \"$leads\"}}}" \
                    "$api/namespaces/$$(<$account/namespace)/pods/$HOSTNAME" && labelled=$leads
                fi
                sleep 0.5
              done
          resources:
            requests: {cpu: 20m, memory: 32Mi}
            limits: {memory: 32Mi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
      volumes:
        - name: config
          configMap: {name: db}
        - name: certs
          secret: {secretName: db-certs, defaultMode: 0440}
        - name: password
          secret: {secretName: db-password, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: db
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: db
rules:
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [db-0, db-1, db-2, db-3, db-4, db-5, db-6]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: db
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: db}
subjects:
  - {kind: ServiceAccount, name: db}

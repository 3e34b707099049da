# Three agents with a committee. docs/production.md shows how to create the image and the secret.
apiVersion: v1
kind: Service
metadata:
  name: gossip
spec:
  clusterIP: None
  # A pod gets ready only after it has found the others by this name.
  publishNotReadyAddresses: true
  selector: {app: gossip}
  ports:
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: gossip-tcp, port: 7946, protocol: TCP}
    - {name: http, port: 7981}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gossip
spec:
  # The committee needs two of its three seats.
  maxUnavailable: 1
  selector:
    matchLabels: {app: gossip}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gossip
spec:
  serviceName: gossip
  replicas: 3
  # The first pod cannot get ready alone. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: gossip}
  template:
    metadata:
      labels: {app: gossip}
    spec:
      automountServiceAccountToken: false
      # The drain time below, and 25 s to hand over and leave. Raise both for longer tasks.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: gossip}
      containers:
        - name: agent
          image: registry.example.net/gossip:0.2
          args:
            - agent
            - --name=$(POD_NAME)
            - --bind=$(POD_IP)
            # Probes come to the address of the pod, and `kubectl port-forward` to its loopback address.
            - "--http-read-only=[::]"
            - --invite-file=/etc/gossip/invite
            # Autoscaled workers belong in a Deployment, with --in-memory instead.
            - --data-dir=/var/lib/gossip
            - --committee=gossip-0,gossip-1,gossip-2
            - --socket-mode=660
            - --drain-time=35s
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
          ports:
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: gossip-tcp, containerPort: 7946, protocol: TCP}
            - {name: http, containerPort: 7981}
          # Reading a large data directory may take minutes.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/gossip}
            - {name: socket, mountPath: /run/gossip}
            - {name: invite, mountPath: /etc/gossip, readOnly: true}
      volumes:
        - name: socket
          emptyDir: {}
        - name: invite
          secret:
            secretName: gossip
            # The agent refuses a secret that all users may read.
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}

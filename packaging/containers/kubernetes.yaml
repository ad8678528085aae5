# The login service on Kubernetes, with its data in PostgreSQL. docs/guide/operations/containers.md has the commands, which make the
# Secret dta-login. Podman has run the ConfigMap and the pods; no real cluster has been tried.
#
# Replace these with your own:
#   login.example    the login service's host name
#   db.example       the database's servers
#   10.244.0.0/16    the network of the pods, among them the ingress controller, your applications and Prometheus
#   10.0.0.0/24      the network of the nodes, from which the kubelet asks for /health
#   ingress-nginx    the namespace of the ingress controller
#   monitoring       the namespace of Prometheus
#   image: dta       the image's name in your registry

apiVersion: v1
kind: ConfigMap
metadata:
  name: dta-login
data:
  # docs/samples/verifier.toml explains every key.
  verifier.toml: |
    issuer = "https://login.example"
    database.url = "postgres://verifier@db.example/login"
    database.password_file = "/etc/dta-secrets/database.password"
    database.ca_file = "/etc/dta-secrets/database-ca.pem"
    customer = "/etc/dta-secrets/customer.toml"
    server_share = "/etc/dta-secrets/server-share"
    id_token_keys = ["/etc/dta-secrets/id-token-rs256.pem", "/etc/dta-secrets/id-token-es256.pem"]
    require_proof = true
    portal_socket = "/run/dta-login/login/verifier.sock"
    portal_users = ["dta-portal"]
    operator_socket = "/run/dta-login/login/operator.sock"
    state_dir = "/var/lib/dta-login/login"
    monitor_listen = "0.0.0.0:9466"
    monitor_callers = ["127.0.0.1", "10.0.0.0/24", "10.244.0.0/16"]
  # docs/samples/portal.toml explains every key.
  portal.toml: |
    listen = "0.0.0.0:8080"
    verifier_socket = "/run/dta-login/login/verifier.sock"
    plain_http = true
    behind = { proxies = ["10.244.0.0/16"], header = "X-Forwarded-For" }
    internal = { names = ["dta-login:8080"], callers = ["10.244.0.0/16"] }
    monitor_listen = "0.0.0.0:9467"
    monitor_callers = ["127.0.0.1", "10.0.0.0/24", "10.244.0.0/16"]
  # With this file, a new pod refuses an empty database, and does not start a login service without users.
  database-made: |
    /var/lib/dta-login/login
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dta-login
spec:
  replicas: 2
  serviceName: dta-login
  # After a crash of the database and all pods, no pod is ready until each has compared the database with its volume.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: dta-login }
  template:
    metadata:
      labels: { app: dta-login }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 40
      securityContext:
        runAsNonRoot: true
        # The verifier's group, which reads the Secret. The portal does not mount the Secret.
        fsGroup: 10004
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: verifier
          image: dta
          imagePullPolicy: IfNotPresent
          args: [verifier]
          securityContext:
            runAsUser: 10004
            runAsGroup: 10004
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          ports:
            - { name: verifier-health, containerPort: 9466 }
          resources:
            # Kubernetes gives no swap to a container whose memory request equals its limit.
            requests: { cpu: 250m, memory: 1Gi }
            limits: { memory: 1Gi }
          # A restart fixes a hung process, but not a database or D-TA outage, so these two probes do not use /health.
          startupProbe:
            exec: { command: [dta, ping, verifier] }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            exec: { command: [dta, ping, verifier] }
            periodSeconds: 30
            timeoutSeconds: 5
          # It stops after the portal, whose last requests it answers.
          lifecycle:
            preStop:
              exec: { command: [sleep, "10"] }
          volumeMounts:
            - { name: config, mountPath: /etc/dta/login, readOnly: true }
            - { name: secrets, mountPath: /etc/dta-secrets, readOnly: true }
            - { name: sockets, mountPath: /run/dta-login/login }
            - { name: state, mountPath: /var/lib/dta-login }
        - name: portal
          image: dta
          imagePullPolicy: IfNotPresent
          args: [portal]
          securityContext:
            runAsUser: 10005
            runAsGroup: 10005
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          ports:
            - { name: http, containerPort: 8080 }
            - { name: portal-health, containerPort: 9467 }
          resources:
            requests: { cpu: 100m, memory: 512Mi }
            limits: { memory: 512Mi }
          # The portal is ready only while its verifier accepts sign-ins.
          readinessProbe:
            httpGet: { path: /health, port: 9467 }
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            exec: { command: [dta, ping, portal] }
            periodSeconds: 30
            timeoutSeconds: 5
          # The ingress controller needs a moment to learn that this pod is leaving.
          lifecycle:
            preStop:
              exec: { command: [sleep, "5"] }
          volumeMounts:
            - { name: config, mountPath: /etc/dta/login, readOnly: true }
            - { name: sockets, mountPath: /run/dta-login/login, readOnly: true }
      volumes:
        - name: config
          configMap: { name: dta-login }
        - name: secrets
          # The verifier refuses world-readable files, which are the default.
          secret: { secretName: dta-login, defaultMode: 0440 }
        - name: sockets
          emptyDir: {}
  # A pod's volume shows whether the database has lost a restriction. Without it, sign-ins would wait for an operator.
  volumeClaimTemplates:
    - metadata: { name: state }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 5Gi }
---
apiVersion: v1
kind: Service
metadata:
  name: dta-login
spec:
  selector: { app: dta-login }
  ports:
    - { name: http, port: 8080, targetPort: http }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: dta-login
spec:
  tls:
    - { hosts: [login.example], secretName: dta-login-tls }
  rules:
    - host: login.example
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: { name: dta-login, port: { name: http } }
---
# The portal believes the X-Forwarded-For of every pod that reaches it, so only these pods may. The cluster's network
# plugin must enforce policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dta-login
spec:
  podSelector:
    matchLabels: { app: dta-login }
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: ingress-nginx }
        # Applications in this namespace that call http://dta-login:8080.
        - podSelector:
            matchLabels: { dta-login-client: "true" }
      ports:
        - { port: 8080 }
    - from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: monitoring }
      ports:
        - { port: 9466 }
        - { port: 9467 }

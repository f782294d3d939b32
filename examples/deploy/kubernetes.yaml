# The example `shop` on Kubernetes 1.30 or later. Name your image below, and run:
#
#   kubectl create secret generic shop --from-literal=secret="$(openssl rand -hex 32)"
#   kubectl apply -f kubernetes.yaml
#
# Orders accumulate, so build the shop with RocksDB, which holds as much as its disk. The checkpoint engine is for
# settings, locks and short queues: in 256 MiB it holds about 120,000 values of 1 kB. See docs/guide/src/sizing.md#engines.
apiVersion: v1
kind: Service
metadata:
  name: shop-peers
spec:
  clusterIP: None
  # Replicas must reach each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    app: shop
  ports:
    - name: peers
      port: 2380
---
apiVersion: v1
kind: Service
metadata:
  name: shop
spec:
  selector:
    app: shop
  ports:
    - name: http
      port: 80
      targetPort: http
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shop
spec:
  serviceName: shop-peers
  # Three voters and a stand-by. Further replicas hold no data.
  replicas: 4
  # The first pod is not ready until the next two run.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: shop
  template:
    metadata:
      labels:
        app: shop
      # Prometheus scrapes each pod, also one that is not ready, for the rules of alerts.yaml.
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9464"
    spec:
      # Covers the pause below, running handlers, the hand-over, and open responses.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: shop
      containers:
        - name: shop
          image: registry.example/shop:1
          # Quorate takes half of the limit.
          resources:
            requests:
              cpu: 250m
              memory: 256Mi
            limits:
              memory: 256Mi
          env:
            - name: QUORATE_REPLICAS_STATEFUL_SET
              value: shop-peers:2380
            - name: QUORATE_DATA
              value: /data/shop
            - name: QUORATE_ENGINE
              value: rocksdb
            - name: SHOP_HTTP
              value: 0.0.0.0:8080
            - name: QUORATE_SECRET
              valueFrom:
                secretKeyRef:
                  name: shop
                  key: secret
          ports:
            - name: http
              containerPort: 8080
            - name: peers
              containerPort: 2380
            - name: metrics
              containerPort: 9464
          readinessProbe:
            httpGet:
              path: /ready
              port: http
            periodSeconds: 2
          # It does not depend on the quorum, which a restart cannot bring back.
          livenessProbe:
            httpGet:
              path: /live
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
          lifecycle:
            # The service `shop` sends requests for a moment after the deletion of a pod.
            preStop:
              sleep:
                seconds: 5
          volumeMounts:
            - name: data
              mountPath: /data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: shop

# Workers that KEDA scales, for servers outside Kubernetes. See docs/operations/keda.md.
apiVersion: apps/v1
kind: Deployment
metadata: {name: batch}
spec:
  selector: {matchLabels: {app: batch}}
  template:
    metadata: {labels: {app: batch}}
    spec:
      terminationGracePeriodSeconds: 3640
      enableServiceLinks: false
      containers:
        - name: worker
          image: registry.example.com/grampus
          command: [grampus, worker, start, --ephemeral, --join, "10.0.0.1:8470", --drain, 1h]
          env:
            - name: GRAMPUS_JOIN_TOKEN
              valueFrom: {secretKeyRef: {name: grampus, key: join-token}}
          resources: {limits: {cpu: 4, memory: 8Gi}}
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata: {name: grampus}
spec:
  secretTargetRef:
    - {parameter: token, name: grampus, key: api-token}
    - {parameter: ca, name: grampus, key: ca.pem}
    - {parameter: cert, name: grampus-keda, key: tls.crt}
    - {parameter: key, name: grampus-keda, key: tls.key}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata: {name: batch}
spec:
  scaleTargetRef: {name: batch}
  minReplicaCount: 0
  maxReplicaCount: 20
  triggers:
    - type: metrics-api
      authenticationRef: {name: grampus}
      metadata:
        url: https://10.0.0.1:8470/api/v1/demand/batch
        valueLocation: workers
        targetValue: "1"
        authMode: bearer        # up to KEDA 2.17
        authModes: bearer,tls   # from 2.18 on

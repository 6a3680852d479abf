{{- $servers := .Values.servers }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ $servers.replicas }}
  # No server is ready before the others have started.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "grampus.serverLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "grampus.serverLabels" . | nindent 8 }}
    spec:
      {{- include "grampus.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 40
      nodeSelector: {{ toJson $servers.nodeSelector }}
      tolerations: {{ toJson $servers.tolerations }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "grampus.serverLabels" . | nindent 14 }}
      containers:
        - name: server
          image: {{ include "grampus.image" . | quote }}
          securityContext: {{ include "grampus.restricted" . }}
          resources: {{ toJson $servers.resources }}
          {{- if $servers.maintenance }}
          command: [sleep, infinity]
          {{- else }}
          command:
            - grampus
            - server
            - start
            - --name=$(POD)
            - --listen=0.0.0.0:8470
            - --advertise=$(POD).{{ include "grampus.domain" . }}
            - --peers={{ include "grampus.peers" . }}
            - --secret-file=/secrets/cluster/secret
            - --worker-secrets=/secrets/workers
            - --tls-name={{ .Release.Name }}-api
            - --tls-name={{ .Release.Name }}-api.{{ .Release.Namespace }}
            - --tls-name={{ include "grampus.apiHost" . }}
          # An empty server waits ten minutes for its peers, and has no API until then.
          startupProbe:
            httpGet: {path: /healthz, port: 8470, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 130
          livenessProbe:
            httpGet: {path: /healthz, port: 8470, scheme: HTTPS}
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: "/readyz?for=keys", port: 8470, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- end }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: GRAMPUS_DATA, value: /data/node}
            {{- range $port, $setting := dict "api" "URL" "gateway" "GATEWAY_URL" "workbench" "WORKBENCH_URL" }}
            {{- with get $.Values.ingress.hosts $port }}
            - {name: GRAMPUS_{{ $setting }}, value: "https://{{ . }}"}
            {{- end }}
            {{- end }}
            {{- include "grampus.env" $servers.env | indent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: cluster, mountPath: /secrets/cluster, readOnly: true}
            - {name: workers, mountPath: /secrets/workers, readOnly: true}
      volumes:
        - {name: cluster, secret: {secretName: {{ .Release.Name }}-cluster}}
        - {name: workers, secret: {secretName: {{ .Release.Name }}-workers}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $servers.storageClassName }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $servers.storage }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "grampus.serverLabels" . | nindent 6 }}

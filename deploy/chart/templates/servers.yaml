{{- $servers := .Values.servers }}
{{- $owner := dict "root" . "part" $servers "name" (printf "%s-server" .Release.Name) }}
{{- $bucket := .Values.bucket | default dict }}
{{- $wait := dig "waitForMajoritySeconds" 86400 $servers | int }}
{{- if and $bucket.secret $bucket.settings }}
{{- fail "set bucket.secret or bucket.settings, but not both" }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $size := dig "metadata" "annotations" "grampus/storage" $servers.storage . }}
{{- if ne $size $servers.storage }}
{{- fail (printf "Kubernetes can't change the %s of a StatefulSet's volumes. Enlarge each claim data-%s-N with kubectl edit, run `kubectl delete statefulset %s --cascade=orphan`, which keeps the pods, and upgrade again" $size $.Release.Name $.Release.Name) }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  annotations: {grampus/storage: {{ quote $servers.storage }}}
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
      {{- include "grampus.podMetadata" $servers | indent 6 }}
    spec:
      {{- include "grampus.pod" $owner | nindent 6 }}
      terminationGracePeriodSeconds: {{ add (ternary 0 $wait $servers.maintenance) 40 }}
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
            - --listen={{ ternary "[::]" "0.0.0.0" (not (empty .Values.ipv6)) }}:8470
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
            terminationGracePeriodSeconds: 40
          livenessProbe:
            httpGet: {path: /healthz, port: 8470, scheme: HTTPS}
            timeoutSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 40
          readinessProbe:
            httpGet: {path: "/readyz?for=voting", port: 8470, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- if $wait }}
          # An update stops this pod even if one with a lower number is down.
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  # Without `command`, the shell would exit if it can't open the pod's log.
                  - |
                    command exec >> /proc/1/fd/2 2>&1
                    grampus cluster wait-to-stop "$POD" --timeout {{ $wait }}s
          {{- end }}
          {{- end }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: GRAMPUS_DATA, value: /data/node}
            {{- if or $bucket.secret $bucket.settings }}
            - {name: GRAMPUS_BUCKET_CREDENTIALS, value: /secrets/bucket/bucket.toml}
            {{- end }}
            {{- range $port, $setting := dict "api" "URL" "gateway" "GATEWAY_URL" "workbench" "WORKBENCH_URL" "pages" "PAGES_URL" }}
            {{- with get $.Values.ingress.hosts $port }}
            - {name: GRAMPUS_{{ $setting }}, value: "https://{{ . }}"}
            {{- end }}
            {{- end }}
            {{- include "grampus.logEnv" $owner | indent 12 }}
            {{- include "grampus.env" $servers.env | indent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: cluster, mountPath: /secrets/cluster, readOnly: true}
            - {name: workers, mountPath: /secrets/workers, readOnly: true}
            {{- if or $bucket.secret $bucket.settings }}
            - {name: bucket, mountPath: /secrets/bucket, readOnly: true}
            {{- end }}
            {{- range $servers.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: cluster, secret: {secretName: {{ .Release.Name }}-cluster}}
        - {name: workers, secret: {secretName: {{ .Release.Name }}-workers}}
        {{- if or $bucket.secret $bucket.settings }}
        - {name: bucket, secret: {secretName: {{ $bucket.secret | default (printf "%s-bucket" .Release.Name) | quote }}}}
        {{- end }}
        {{- range $servers.volumes }}
        - {{ toJson . }}
        {{- end }}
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
{{- include "grampus.account" $owner }}
{{- with $bucket.settings }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $.Release.Name }}-bucket
data:
  bucket.toml: {{ toToml . | b64enc }}
{{- end }}

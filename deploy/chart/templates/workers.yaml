{{- range $group, $overrides := .Values.workers }}
{{- $worker := deepCopy $.Values.workerDefaults }}
{{- range $key, $value := $overrides }}
{{- if and (eq $key "env") $worker.env }}
{{- range $variable, $content := $value }}
{{- $_ := set $worker.env $variable $content }}
{{- end }}
{{- else }}
{{- $_ := set $worker $key $value }}
{{- end }}
{{- end }}
{{- $name := printf "%s-worker-%s" $.Release.Name ($group | lower | replace "_" "-") }}
{{- $owner := dict "root" $ "part" $worker "name" $name }}
{{- $gpus := dig "resources" "limits" "nvidia.com/gpu" 0 $worker | int }}
{{- $ownsShm := false }}
{{- range $worker.volumeMounts }}
{{- $ownsShm = or $ownsShm (eq (clean .mountPath) "/dev/shm") }}
{{- end }}
{{- include "grampus.account" $owner }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
spec:
  {{- if not $worker.maxReplicas }}
  replicas: {{ $worker.replicas }}
  {{- end }}
  {{- if $worker.strategy }}
  strategy: {{ toJson $worker.strategy }}
  {{- else if $gpus }}
  # There may be no spare GPU for an additional pod.
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  {{- end }}
  selector:
    matchLabels: {{- include "grampus.labels" $ | nindent 6 }}
      app.kubernetes.io/component: worker-{{ $group }}
  template:
    metadata:
      labels: {{- include "grampus.labels" $ | nindent 8 }}
        app.kubernetes.io/component: worker-{{ $group }}
      {{- include "grampus.podMetadata" $worker | indent 6 }}
    spec:
      {{- include "grampus.pod" $owner | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $worker.drainSeconds 40 }}
      containers:
        - name: worker
          image: {{ $worker.image | default (include "grampus.image" $) | quote }}
          securityContext: {{ include "grampus.restricted" $ }}
          resources: {{ toJson $worker.resources }}
          command:
            - grampus
            - worker
            - start
            - --ephemeral
            - --group={{ $group }}
            - --join={{ include "grampus.peers" $ }}
            - --secret-file=/secrets/worker/secret
            - --drain={{ int $worker.drainSeconds }}s
            - --ready-file=/data/ready
            {{- if dig "mountToken" false ($worker.serviceAccount | default dict) }}
            - --pass-env=KUBERNETES_*
            {{- end }}
            {{- if and $gpus (not (hasKey $worker.env "GRAMPUS_GPUS")) }}
            - --gpus=all
            {{- end }}
            {{- range $variable, $_ := $worker.env }}
            {{- if eq $variable "GRAMPUS_PASS_ENV" }}
            - --pass-env=$(GRAMPUS_PASS_ENV)
            {{- else if not (hasPrefix "GRAMPUS_" $variable) }}
            - --pass-env={{ $variable }}
            {{- end }}
            {{- end }}
          readinessProbe:
            exec: {command: [test, -e, /data/ready]}
            periodSeconds: 5
            timeoutSeconds: 5
          env:
            - {name: TMPDIR, value: /data}
            {{- include "grampus.logEnv" $owner | indent 12 }}
            {{- include "grampus.env" $worker.env | indent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /secrets/worker, readOnly: true}
            {{- if not $ownsShm }}
            - {name: shared-memory, mountPath: /dev/shm}
            {{- end }}
            {{- range $worker.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- if not $ownsShm }}
        # The default has only 64 MB, which PyTorch's data loaders exceed.
        - {name: shared-memory, emptyDir: {medium: Memory}}
        {{- end }}
        - name: secret
          secret:
            secretName: {{ $.Release.Name }}-workers
            items: [{key: {{ quote $group }}, path: secret}]
        {{- range $worker.volumes }}
        - {{ toJson . }}
        {{- end }}
{{- if $worker.maxReplicas }}
{{- $secret := required "maxReplicas needs apiSecret" $worker.apiSecret }}
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: {{ $name }}
spec:
  secretTargetRef:
    - {parameter: token, name: {{ quote $secret }}, key: token}
    - {parameter: ca, name: {{ quote $secret }}, key: ca.pem}
    - {parameter: cert, name: {{ $.Release.Name }}-keda, key: tls.crt}
    - {parameter: key, name: {{ $.Release.Name }}-keda, key: tls.key}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ $name }}
spec:
  scaleTargetRef: {name: {{ $name }}}
  minReplicaCount: {{ $worker.replicas }}
  maxReplicaCount: {{ $worker.maxReplicas }}
  triggers:
    - type: metrics-api
      authenticationRef: {name: {{ $name }}}
      metadata:
        url: https://{{ include "grampus.apiHost" $ }}:8470/api/v1/demand/{{ $group }}
        valueLocation: workers
        targetValue: "1"
        # KEDA 2.18 and newer read authModes, and use `ca` only in the mode tls.
        authMode: bearer
        authModes: bearer,tls
{{- end }}
{{- end }}

{{- if .Values.createSecrets }}
{{- range $kind, $keys := dict "cluster" (list "secret") "workers" (keys .Values.workers | sortAlpha) }}
{{- $name := printf "%s-%s" $.Release.Name $kind }}
{{- $existing := (lookup "v1" "Secret" $.Release.Namespace $name).data | default dict }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
data:
  {{- range $keys }}
  {{ quote . }}: {{ get $existing . | default (randAlphaNum 48 | b64enc) }}
  {{- end }}
{{- end }}
{{- end }}

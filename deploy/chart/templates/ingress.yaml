{{- $ingress := .Values.ingress }}
{{- with values $ingress.hosts | compact | sortAlpha }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $.Release.Name }}
  annotations: {{ toJson $ingress.annotations }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: {{ toJson . }}
      secretName: {{ quote $ingress.tlsSecret }}
  rules:
    {{- range $port, $host := $ingress.hosts }}
    {{- if $host }}
    - host: {{ quote $host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: {{ $.Release.Name }}-api, port: {name: {{ $port }}}}
    {{- end }}
    {{- end }}
{{- end }}

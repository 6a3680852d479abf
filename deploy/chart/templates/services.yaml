apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  clusterIP: None
  # Servers have to find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "grampus.serverLabels" . | nindent 4 }}
  ports:
    - {name: nodes, port: 8471}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-api
spec:
  selector: {{- include "grampus.serverLabels" . | nindent 4 }}
  ports:
    - {name: api, port: 8470, appProtocol: https}
    - {name: gateway, port: 8472, appProtocol: https}
    - {name: pages, port: 8478, appProtocol: https}
    - {name: workbench, port: 8479, appProtocol: https}

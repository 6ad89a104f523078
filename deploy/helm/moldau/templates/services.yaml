# Clients use this Service as their bootstrap server. It has only the pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "moldau.fullname" . }}
  {{- include "moldau.metadata" . | nindent 2 }}
spec:
  selector: {{- include "moldau.selector" . | nindent 4 }}
  ports:
    - {name: tcp-client, port: 9092, targetPort: client}
    {{- if .Values.schemaRegistry.enabled }}
    - {name: tcp-registry, port: 8081, targetPort: registry}
    {{- end }}
---
# This Service gives each pod a DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "moldau.fullname" . }}-headless
  {{- include "moldau.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # A node can become ready only after the other nodes have found it.
  publishNotReadyAddresses: true
  selector: {{- include "moldau.selector" . | nindent 4 }}
  ports:
    - {name: tcp-client, port: 9092, targetPort: client}
    - {name: tcp-controller, port: 9093, targetPort: controller}
    - {name: tcp-interbroker, port: 9094, targetPort: interbroker}
    - {name: http-admin, port: 9464, targetPort: admin}

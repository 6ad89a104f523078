{{- $sets := include "moldau.sets" . | fromYaml }}
# Clients use this Service as their bootstrap server. It has only the pods that are ready.
apiVersion: v1
kind: Service
{{ include "moldau.metadata" (dict "root" . "name" (include "moldau.fullname" .) "annotations" .Values.service.annotations) }}
spec:
  selector: {{- include "moldau.selector" . | nindent 4 }}
  ports:
    - {name: tcp-client, port: 9092, targetPort: client}
    {{- if .Values.schemaRegistry.enabled }}
    - {name: tcp-registry, port: 8081, targetPort: registry}
    {{- end }}
    {{- if .Values.tables.url }}
    - {name: tcp-catalog, port: 8181, targetPort: catalog}
    {{- end }}
{{- /* Without bitnami.enabled, the controllers' Service and selector also cover the brokers. */}}
{{- range .Values.bitnami.enabled | ternary (list $sets.controller $sets.broker) (list $sets.controller) }}
---
# This Service gives each pod a DNS name.
apiVersion: v1
kind: Service
{{ include "moldau.metadata" (dict "root" $ "name" .service) }}
spec:
  clusterIP: None
  # A node can become ready only after the other nodes have found it.
  publishNotReadyAddresses: true
  selector: {{- toYaml .selector | nindent 4 }}
  ports:
    - {name: tcp-client, port: 9092, targetPort: client}
    - {name: tcp-controller, port: 9093, targetPort: controller}
    - {name: tcp-interbroker, port: 9094, targetPort: interbroker}
    - {name: http-admin, port: 9464, targetPort: admin}
{{- end }}

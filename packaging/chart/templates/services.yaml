{{- $name := include "oncelog.name" . -}}
{{- $pods := include "oncelog.externalPods" . | int -}}
{{- if and $pods (lt $pods (int .Values.replicas)) }}
  {{- fail (printf "external.pods is %d: raise it to the %d replicas" $pods (int .Values.replicas)) }}
{{- end }}
{{- with .Values.external }}
  {{- if and (eq (toString .type) "LoadBalancer") .host (gt $pods 1) (not (contains "{}" .host)) }}
    {{- fail "each load balancer needs its own name: put {} for the pod's number into external.host" }}
  {{- end }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # the nodes need each other to become ready
  selector: {{- include "oncelog.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    - {name: controller, port: 9093}
    - {name: https, port: 9644}
{{- range $i := until $pods }}
{{- with $.Values.external }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "oncelog.externalService" $ | replace "{}" (toString $i) }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "oncelog.labels" $ | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ quote $key }}: {{ replace "{}" (toString $i) $value | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ .type }}
  publishNotReadyAddresses: true # a pod also serves while it is not ready, or is being deleted
  selector:
    {{- include "oncelog.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $i }}
  ports:
    - name: external
      port: {{ .port | default 9094 }}
      targetPort: 9094
      {{- if .firstNodePort }}
      nodePort: {{ add .firstNodePort $i }}
      {{- end }}
  {{- /* The policy Cluster gives every client the address of a machine. */}}
  {{- with merge (deepCopy (.spec | default dict)) (dict "externalTrafficPolicy" "Local") }}
  {{- if and (ne .externalTrafficPolicy "Local") (contains `"from":` (toJson ($.Values.declare).rights)) }}
    {{- fail "external.spec.externalTrafficPolicy hides the addresses that from in declare.rights needs: remove one of them" }}
  {{- end }}
  {{- toJson . | replace ":{}" ":{ }" | replace "{}" (toString $i) | fromJson | toYaml | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}

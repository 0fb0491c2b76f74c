{{- $name := include "oncelog.name" . -}}
{{- $now := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $shrinks := gt (dig "spec" "replicas" 0 $now | int) (int .Values.replicas) -}}
# Removes the nodes whose pods are about to go. If it fails, helm changes nothing. Other upgrades
# skip it, so that they also work on a cluster that is down.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-drain
  labels: {{- include "oncelog.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback{{ if $shrinks }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ int .Values.drainSeconds }}
  template:
    spec:
      {{- include "oncelog.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: drain
          {{- include "oncelog.container" . | nindent 10 }}
          command:
            - bash
            - -c
            - >-
              printf '%s\n' security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-512
              sasl.username=admin "sasl.password=${PASSWORD//\\/\\\\}"
              ssl.truststore.type=PEM ssl.truststore.location=/etc/oncelog/ca.crt
              | oncelog cluster scale {{ .Values.replicas }} --yes --command-config /dev/stdin
              --bootstrap-server {{ include "oncelog.domain" . }}:9092
          env:
            - name: PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "oncelog.secret" . }}, key: admin-password}}
          volumeMounts:
            - {name: config, mountPath: /etc/oncelog, readOnly: true}
      volumes:
        - name: config
          projected:
            sources:
              - secret: {name: {{ include "oncelog.secret" . }}, items: [{key: ca.crt, path: ca.crt}]}

{{- $name := include "oncelog.name" . -}}
{{- $domain := include "oncelog.domain" . -}}
{{- $checkClaims := include "oncelog.checkClaims" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # the nodes need each other to become ready
  selector: {{- include "oncelog.labels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    - {name: https, port: 9644}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "oncelog.labels" . | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "oncelog.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "oncelog.labels" . | nindent 8 }}
      annotations:
        {{- $checksum := dict "checksum/settings" (include "oncelog.properties" . | sha256sum) }}
        {{- merge $checksum .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "oncelog.pod" . | nindent 6 }}
      {{- if $checkClaims }}
      serviceAccountName: {{ $name }}
      {{- end }}
      terminationGracePeriodSeconds: 120
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "oncelog.labels" $ | nindent 14 }}
        {{- end }}
      containers:
        - name: oncelog
          {{- include "oncelog.container" . | nindent 10 }}
          command:
            - oncelog
            - pod
            - "--hosts={{ $name }}-{}.{{ $domain }}"
            - --name={{ $domain }}
            - --name={{ $name }}.{{ .Release.Namespace }}.svc
            - --name={{ $name }}.{{ .Release.Namespace }}
            - --name={{ $name }}
            - --dir=/etc/oncelog
            - /etc/oncelog/server.properties
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
            {{- if $checkClaims }}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_CLAIM_TEMPLATE, value: data}
            {{- end }}
            - name: KAFKA_BROKER_RACK
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: KAFKA_JOIN_SECRET
              valueFrom: {secretKeyRef: {name: {{ include "oncelog.secret" . }}, key: join-secret}}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: https, containerPort: 9644}
          # A restart would not help a pod that waits for the others, however long that takes.
          startupProbe:
            httpGet: {scheme: HTTPS, port: https, path: /healthz}
            periodSeconds: 2
            failureThreshold: 1000000
          livenessProbe:
            httpGet: {scheme: HTTPS, port: https, path: /healthz}
            timeoutSeconds: 5
            failureThreshold: 6
          # The next pod of a rolling update stops only when this one is back in every ISR.
          readinessProbe:
            httpGet: {scheme: HTTPS, port: https, path: "/readyz?synced"}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/oncelog}
            - {name: config, mountPath: /etc/oncelog, readOnly: true}
      volumes:
        - name: config
          projected:
            sources:
              - configMap: {name: {{ $name }}}
              - secret: {name: {{ include "oncelog.secret" . }}}
              {{- if $checkClaims }}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: kubernetes.crt}]}
              - serviceAccountToken: {path: kubernetes.token}
              {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}

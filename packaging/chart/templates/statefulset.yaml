{{- $name := include "oncelog.name" . -}}
{{- $domain := include "oncelog.domain" . -}}
{{- $tls := include "oncelog.tlsSecret" . -}}
{{- $bucket := .Values.bucket | default dict -}}
{{- $restore := .Values.restore | default dict -}}
{{- $external := .Values.external | default dict -}}
{{- $earlier := include "oncelog.earlier" . | fromJson }}
{{- range .Values.volumeMounts }}
  {{- if regexMatch "^/var/lib/oncelog(/data([./].*)?)?$" (clean (print "/" .mountPath)) }}
    {{- fail (printf "volumeMounts: a mount at %s would hide the node's data; choose another path" .mountPath) }}
  {{- end }}
{{- end }}
{{- /* Kubernetes silently puts the pod's claim in the place of a volume of its name. */}}
{{- range concat (.Values.volumes | default list) (.Values.volumeMounts | default list) }}
  {{- if eq (toString .name) "data" }}
    {{- fail "volumes and volumeMounts: data is the node's own volume; choose another name" }}
  {{- end }}
{{- end }}
{{- with regexFind `(?m)^remote\.log\.storage\.url=\s*file:[^?\n]*` (include "oncelog.properties" .) }}
  {{- $directory := print (clean (print "/" (splitn "file:" 2 .)._1 | trim)) "/" }}
  {{- $innermost := dict "path" "" "name" "" }}
  {{- range $.Values.volumeMounts }}
    {{- $path := print (clean (print "/" .mountPath)) "/" }}
    {{- if and (hasPrefix $path $directory) (gt (len $path) (len $innermost.path)) }}
      {{- $innermost = dict "path" $path "name" .name }}
    {{- end }}
  {{- end }}
  {{- $lasts := false }}
  {{- range $.Values.volumes }}
    {{- $ends := or (hasKey . "emptyDir") (hasKey . "ephemeral") (eq (len .) 1) }}
    {{- $lasts = or $lasts (and (eq .name $innermost.name) (not $ends)) }}
  {{- end }}
  {{- /* A release that has the bucket already may need its records, as one of v0.5.0. */}}
  {{- $running := print (dig "data" "server.properties" "" (lookup "v1" "ConfigMap" $.Release.Namespace $name)) (dig "spec" "template" "metadata" "annotations" "oncelog/settings" "" (lookup "apps/v1" "StatefulSet" $.Release.Namespace $name)) }}
  {{- $onOwnVolume := and (hasPrefix "/var/lib/oncelog/" $directory) (not (hasPrefix "/var/lib/oncelog/" $innermost.path)) }}
  {{- $inUse := and $onOwnVolume (not $innermost.name) (has . (splitList "\n" $running)) }}
  {{- if and (or (not $lasts) $onOwnVolume) (not $inUse) }}
    {{- fail (printf "the bucket in %s would be lost with the pod or its volume: mount a volume there that outlasts both" $directory) }}
  {{- end }}
{{- end }}
{{- range .Values.env }}
  {{- if regexMatch "^KAFKA_(CFG_)?(LOG_DIRS?|METADATA_LOG_DIR|(ADVERTISED_)?LISTENERS|NODE_ID|BROKER_ID)$" .name }}
    {{- fail (printf "env: the chart sets what %s stands for; remove it" .name) }}
  {{- end }}
{{- end }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "oncelog.selector" . | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "oncelog.labels" . | nindent 4 }}
  annotations: # These count only once Kubernetes has accepted this object.
    oncelog/accept-deletion-until: {{ .Values.acceptDeletionUntil | default "" | quote }}
    {{- with .Values.acceptReturn }}
    oncelog/accept-return: {{ quote . }}
    {{- end }}
    {{- if (.Values.restore).setDeclaredLogins }}
    oncelog/set-declared-logins-until: {{ .Values.restore.acceptUntil | required "restore.setDeclaredLogins needs its last day: set restore.acceptUntil to today's date" | quote }}
    {{- end }}
    {{- with $earlier.limits }}
    oncelog/earlier-limits: {{ quote . }}
    oncelog/earlier-pods: {{ quote $earlier.pods }} # a rollback may replay both for later pods
    {{- end }}
    {{- with include "oncelog.declaration" . }}
    oncelog/declared: {{ sha256sum . | quote }}
    {{- end }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "oncelog.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "oncelog.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- /* A pod checks the next pod's settings, unless that has another program or other files. */}}
        {{- $program := list .Values.image .Values.env .Values.envFrom .Values.volumeMounts $bucket.loginSecret $bucket.keySecret }}
        {{- $own := dict "oncelog/settings" (include "oncelog.properties" . | trim) "oncelog/program" (toJson $program | sha256sum) }}
        {{- merge $own .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "oncelog.pod" . | nindent 6 }}
      serviceAccountName: {{ include "oncelog.account" . }}
      # A pod uses this time only while the cluster cannot spare it.
      {{- /* --reuse-values keeps the defaults of the chart 0.1.0, whose day was only for its hook. */}}
      {{- $inherited := and (not (hasKey .Values "platformAssignsIds")) (eq (int .Values.drainSeconds) 86400) }}
      terminationGracePeriodSeconds: {{ add (ternary 31536000 .Values.drainSeconds $inherited) 120 }}
      {{- $affinity := .Values.affinity | default dict | deepCopy }}
      {{- if .Values.requireSpread }}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "oncelog.selector" . | fromYaml)) }}
      {{- $anti := $affinity.podAntiAffinity | default dict }}
      {{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
      {{- $_ := set $affinity "podAntiAffinity" (set $anti $key (append (get $anti $key | default list) $term)) }}
      {{- end }}
      {{- with $affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "oncelog.selector" $ | nindent 14 }}
        {{- end }}
        {{- end }}
      containers:
        - name: oncelog
          {{- include "oncelog.container" . | nindent 10 }}
          command:
            - oncelog
            - pod
            - "--hosts={{ $name }}-{}.{{ $domain }}"
            {{- range include "oncelog.names" . | fromJsonArray }}
            - {{ print "--name=" . | quote }}
            {{- end }}
            - --dir=/etc/oncelog
            - --probe=:9645
            {{- if not .Values.existingSecret }}
            - --secret={{ $name }}
            {{- end }}
            {{- if $tls }}
            - --cert-dir=/etc/oncelog-tls
            {{- end }}
            {{- if $external.type }}
            - "--external={{ include "oncelog.externalService" . }}"
            - "--external-host={{ $external.host | default (ternary "$(HOST_IP)" "" (eq $external.type "NodePort")) }}"
            {{- end }}
            {{- with $restore.despite }}
            - {{ print "--despite=" . | quote }}
            {{- end }}
            {{- if $restore.enabled }}
            {{- range regexFindAll "(^| )--?at[= ][^ ]*" (join " " $restore.flags) -1 }}
            {{- if not (regexMatch "at[= ][0-9]{4}-" .) }}
            {{- fail "--at in restore.flags needs a date, because an age would mean another backup at a later restore" }}
            {{- end }}
            {{- end }}
            - --restore
            - {{ $restore.url | default $bucket.url | required "restore.enabled needs restore.url or bucket.url" | print "--restore-arg=" | quote }}
            {{- range $restore.flags }}
            - {{ print "--restore-arg=" . | quote }}
            {{- end }}
            {{- if $restore.recoveryKeySecret }}
            - --restore-arg=--recovery-key=/etc/oncelog/recovery.key
            {{- end }}
            {{- if or $restore.acceptOldLogins $restore.acceptExpiry }}
            - --accept-until={{ $restore.acceptUntil | required "a consent for a restore needs its last day: set restore.acceptUntil to today's date" }}
            {{- end }}
            {{- if $restore.acceptOldLogins }}
            - --accept-old-logins
            {{- end }}
            {{- if $restore.acceptExpiry }}
            - --accept-expiry
            {{- end }}
            {{- end }}
            - /etc/oncelog/server.properties
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_CLAIM_TEMPLATE, value: data}
            - {name: POD_SERVICE, value: "{{ $domain }}:9092"}
            - {name: POD_CA_SECRET, value: {{ include "oncelog.caSecret" . | quote }}}
            {{- if .Values.existingSecret }}
            - {name: POD_DIR, value: /etc/oncelog}
            {{- end }}
            {{- if $external.type }}
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: POD_EXTERNAL, value: "{{ $external.type }} {{ $external.port }} {{ $external.firstNodePort }}"} # a change restarts the pods
            {{- end }}
            - {name: ONCELOG_CONFIG, value: /etc/oncelog/server.properties}
            {{- if not (contains `"name":"KAFKA_BROKER_RACK"` (toJson .Values.env)) }}
            - name: KAFKA_BROKER_RACK
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- if or $bucket.loginSecret .Values.envFrom }}
          envFrom:
            {{- with $bucket.loginSecret }}
            - secretRef: {name: {{ quote . }}}
            {{- end }}
            {{- with .Values.envFrom }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            {{- if $external.type }}
            - {name: external, containerPort: 9094}
            {{- end }}
            - {name: https, containerPort: 9644}
            - {name: probe, containerPort: 9645}
          livenessProbe:
            httpGet: {port: probe, path: /healthz}
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 120
          # A pod is ready if it is in every ISR, and no node of the cluster lacks a pod.
          readinessProbe:
            httpGet: {port: probe, path: /readyz}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/oncelog}
            - {name: config, mountPath: /etc/oncelog, readOnly: true}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/oncelog-tls, readOnly: true}
            {{- end }}
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          projected:
            sources:
              - downwardAPI:
                  items:
                    - {path: server.properties, fieldRef: {fieldPath: "metadata.annotations['oncelog/settings']"}}
              - configMap: {name: {{ $name }}-release, items: [{key: replicas, path: replicas}]}
              - secret: {name: {{ include "oncelog.secret" . }}}
              - secret: {name: {{ $name }}-applied, items: [{key: awaited, path: awaited}], optional: true}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: kubernetes.crt}]}
              # The kubelet may not renew the token of a pod that is being deleted.
              - serviceAccountToken: {path: kubernetes.token, expirationSeconds: 604800}
              {{- with $bucket.keySecret }}
              - secret: {name: {{ quote . }}, items: [{key: key, path: bucket.key}]}
              {{- end }}
              {{- if and $restore.enabled $restore.recoveryKeySecret }}
              # The key belongs away from the nodes, so its secret may be deleted afterwards.
              - secret: {name: {{ quote $restore.recoveryKeySecret }}, items: [{key: key, path: recovery.key}], optional: true}
              {{- end }}
        {{- if $tls }}
        - name: tls
          secret: {secretName: {{ quote $tls }}}
        {{- end }}
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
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

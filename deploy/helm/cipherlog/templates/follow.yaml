{{- /* `helm upgrade --reuse-values` from an earlier chart has no defaults for these values. */}}
{{- $follow := merge (dict) (.Values.follow | default dict) (dict "history" "7d" "size" "100Gi") }}
{{- $claim := $follow.existingClaim | default (printf "%s-followed" .Release.Name) }}
{{- if $follow.enabled }}
{{- if not $follow.existingClaim }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  labels: {{- include "cipherlog.labels" (list . "follow") | nindent 4 }}
  annotations: { helm.sh/resource-policy: keep }
spec: {{- include "cipherlog.claim" $follow | nindent 2 }}
{{- end }}
---
# The follower authenticates as the first node, with a copy of its keys from `cipherlog kubernetes approve`. A mount of that
# node's volume would keep the node from starting on another machine.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-follow
  labels: {{- include "cipherlog.labels" (list . "follow") | nindent 4 }}
    cipherlog/takes-keys: 'true'
spec:
  replicas: 1
  # Only one follower can hold the lock of the folder.
  strategy: { type: Recreate }
  selector:
    matchLabels: {{- include "cipherlog.labels" (list . "follow") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "cipherlog.labels" (list . "follow") | nindent 8 }}
        cipherlog/takes-keys: 'true'
      annotations: {{ .Values.podAnnotations | default dict | toJson }}
    spec:
      {{- include "cipherlog.pod" . | nindent 6 }}
      {{- if .Values.sidecars }}
      initContainers: {{- include "cipherlog.sidecars" . | nindent 8 }}
      {{- end }}
      containers:
        - name: follow
          {{- include "cipherlog.container" . | nindent 10 }}
          workingDir: /scratch
          env: [{ name: TMPDIR, value: /scratch }]
          command: [sh, -ec]
          args:
            - |
              trap 'exit 1' TERM
              [ -e /followed/.node/node.toml ] || echo 'This pod waits for its keys; run `cipherlog kubernetes approve`.'
              until [ -e /followed/.node/node.toml ]; do sleep 1; done
              exec cipherlog backup /followed/{{ .Release.Name }} --follow --node /followed/.node --history {{ $follow.history }}
          readinessProbe:
            exec: { command: [test, -e, /followed/.node/node.toml] }
          resources: {{ $follow.resources | default dict | toJson }}
          volumeMounts:
            - { name: followed, mountPath: /followed }
            - { name: scratch, mountPath: /scratch }
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        # Receives new keys, also while the follower fails with the old ones.
        - name: keys
          {{- include "cipherlog.container" . | nindent 10 }}
          command: [sh, -c, "trap exit TERM; sleep infinity & wait"]
          resources: { requests: { cpu: 1m, memory: 16Mi }, limits: { cpu: 200m, memory: 64Mi } }
          volumeMounts: [{ name: followed, mountPath: /followed }]
      volumes:
        - { name: followed, persistentVolumeClaim: { claimName: {{ $claim }} } }
        - { name: scratch, emptyDir: {} }
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
{{- if $follow.reader }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-followed
  labels: {{- include "cipherlog.labels" (list . "reader") | nindent 4 }}
spec:
  {{- include "cipherlog.pod" . | nindent 2 }}
  terminationGracePeriodSeconds: 1
  containers:
    - name: reader
      {{- include "cipherlog.container" . | nindent 6 }}
      command: [sleep, infinity]
      # The rest of the volume has the keys of the first node.
      volumeMounts: [{ name: followed, mountPath: /followed/{{ .Release.Name }}, subPath: {{ .Release.Name | quote }}, readOnly: true }]
  volumes: [{ name: followed, persistentVolumeClaim: { claimName: {{ $claim }} } }]
{{- end }}

{{- /* `cipherlog kubernetes` marks the volume of each member, and deletes it once the node has left the cluster. */}}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- $ordinal := trimPrefix (printf "data-%s-" $.Release.Name) .metadata.name }}
{{- $isMember := and (dig "annotations" "cipherlog/member" "" .metadata) (not .metadata.deletionTimestamp) }}
{{- if and $isMember (regexMatch "^[0-9]+$" $ordinal) (ge (atoi $ordinal) (int $.Values.nodes)) }}
{{- fail (printf "nodes=%v would stop pod %s-%s, which is a member of the cluster. Run `cipherlog kubernetes shrink %v` first, or keep the number of nodes with --reuse-values." $.Values.nodes $.Release.Name $ordinal $.Values.nodes) }}
{{- end }}
{{- end }}

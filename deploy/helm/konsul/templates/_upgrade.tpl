{{/* "true" if the pod exists and is ready, and otherwise empty. */}}
{{- define "konsul.isReady" -}}
{{- if not (dig "metadata" "deletionTimestamp" "" .) -}}
  {{- range dig "status" "conditions" list . -}}
    {{- if and (eq .type "Ready") (eq .status "True") }}true{{ end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Refuses an upgrade that would stop the majority.

Before 1.37, Kubernetes replaces the pods of a parallel StatefulSet from the last to the first, and
waits only for those that it has replaced. So it stops pod 2 even while pod 0 is down. The check
therefore counts the pods that are down before each ready one. It allows the upgrade if only the last
pods are down or none is ready, because that upgrade may be the repair.

A pod that is ready is also a member, so the check refuses to scale it away. */}}
{{- define "konsul.checkUpgrade" -}}
{{- $mostReplicas := 7 -}}
{{- $replicas := int .Values.replicas -}}
{{- $tolerance := div (sub $replicas 1) 2 -}}
{{- $rolling := ne .Values.updateStrategy.type "OnDelete" -}}
{{- $ignoresDownPods := and $rolling (semverCompare "<1.37.0-0" .Capabilities.KubeVersion.Version) -}}
{{- $down := list -}}
{{- range $i := until $mostReplicas -}}
  {{- $pod := printf "%s-%d" (include "konsul.name" $) $i -}}
  {{- if not (include "konsul.isReady" (lookup "v1" "Pod" $.Release.Namespace $pod)) -}}
    {{- $down = append $down $pod -}}
  {{- else if ge $i $replicas -}}
    {{- fail (printf "replicas=%d would stop %s, which is still a member: keep the number of replicas, or run `konsul cluster leave %s` and wait until the pod is not ready; see https://github.com/neogan74/konsul/blob/main/docs/kubernetes.md#scale" $replicas $pod $pod) -}}
  {{- else if and $ignoresDownPods $down (ge (len $down) $tolerance) -}}
    {{- fail (printf "the upgrade could stop the majority, because Kubernetes would restart %s while these pods are not ready: %s; repair them first, or set updateStrategy.type=OnDelete; see https://github.com/neogan74/konsul/blob/main/docs/kubernetes.md#update" $pod (join ", " $down)) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

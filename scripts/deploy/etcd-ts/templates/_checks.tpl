{{/* Rejects combinations of values that values.schema.json cannot describe with a useful message. */}}
{{- define "etcd.checks" -}}
{{- $values := .Values -}}

{{- range $side := list "client" "peer" -}}
{{- $tls := get $values.tls $side -}}
{{- if and $tls.enabled (not $tls.secretName) (not $values.tls.certManager.issuerRef) -}}
{{- fail (printf "tls.%s.enabled needs tls.%s.secretName or tls.certManager.issuerRef" $side $side) -}}
{{- end -}}
{{- if and $tls.secretName (not $tls.enabled) -}}
{{- fail (printf "tls.%s.secretName has no effect without tls.%s.enabled" $side $side) -}}
{{- end -}}
{{- end -}}

{{- if ne $values.auth.enabled (not (empty $values.auth.secretName)) -}}
{{- fail "auth.enabled and auth.secretName, the Secret with root's password, must be set together" -}}
{{- end -}}

{{- if and (hasPrefix "/" $values.backup.to) (not $values.backup.claimName) -}}
{{- fail "backup.to is a directory, so backup.claimName must name the volume that holds it" -}}
{{- end -}}

{{- if and $values.monitoring.alerts.enabled (not $values.monitoring.serviceMonitor.enabled) -}}
{{- fail "monitoring.alerts.enabled needs monitoring.serviceMonitor.enabled, whose job the alerts select" -}}
{{- end -}}

{{- range $values.extraArgs -}}
{{- if regexMatch "^--?(name|data-dir|force-new-cluster|initial-cluster|initial-cluster-state|initial-advertise-peer-urls|rejoin-after-loss|wait-for-peers)(=|$)" . -}}
{{- fail (printf "extraArgs must not contain %s, because the chart manages the membership" .) -}}
{{- end -}}
{{- end -}}

{{- with $values.recovery -}}
{{- if ge (int .member) (int $values.members) }}{{ fail "recovery.member must be less than members" }}{{ end -}}
{{- if and .restoreFrom (not .enabled) }}{{ fail "recovery.restoreFrom has no effect without recovery.enabled" }}{{ end -}}
{{- if and .restoreFrom (eq .restoreFrom $values.backup.to) -}}
{{- fail "a restored cluster needs a new backup location: change backup.to" -}}
{{- end -}}
{{- end -}}

{{- /* `helm template` cannot look anything up. The API server then rejects the change (see statefulset.yaml). */ -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "etcd.name" .) -}}
{{- $installed := dig "metadata" "annotations" "etcd-ts/membership" "another membership" (first .spec.volumeClaimTemplates | default dict) -}}
{{- $wanted := include "etcd.membership" $ -}}
{{- if ne $installed $wanted -}}
{{- fail (printf "the cluster has %s, and an upgrade cannot change that to %s. To resize it, add or remove the members with etcdctl, delete the StatefulSet with --cascade=orphan, and upgrade again (docs/helm.md#resize-the-cluster). To begin or end a recovery, delete the StatefulSet first (docs/helm.md#recover-from-a-disaster). To change the peer URLs, restore a backup into a new release" $installed $wanted) -}}
{{- end -}}
{{- end -}}
{{- end }}

//go:build chart

package chart

import (
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const everything = `
commonLabels: {team: data}
podLabels: {tier: storage}
priorityClassName: critical
requireSpread: true
affinity: {nodeAffinity: {}}
platformAssignsIds: true
serviceAccount: {name: own, annotations: {example.org/role: logs}}
env: [{name: A, value: b}]
envFrom: [{secretRef: {name: more}}]
volumes: [{name: extra, emptyDir: {}}]
volumeMounts: [{name: extra, mountPath: /extra}]
tls: {issuerRef: {name: internal, kind: ClusterIssuer}, names: [kafka.example.org, 192.0.2.7]}
external:
  type: LoadBalancer
  host: kafka-{}.example.org
  annotations: {example.org/hostname: "kafka-{}.example.org"}
  spec: {loadBalancerSourceRanges: [192.0.2.0/24]}
serviceMonitor: {enabled: true, labels: {release: monitoring}}
prometheusRule: {enabled: true}
prune: true
declare: {topics: {orders: {}}}
`

func TestRenderedManifests(t *testing.T) {
	s := newSite(t)
	s.helm("lint --strict " + chartDir)
	const template = "helm template oncelog " + chartDir
	rendered := s.feed(template+" -f -", everything)
	if rendered != s.feed(template+" -f -", everything) || strings.Contains(rendered, "sh/hook") {
		t.Error("the manifests are random, or have a hook")
	}
	objects := map[string]string{} // as JSON, by kind and name
	for d := yaml.NewDecoder(strings.NewReader(rendered)); ; {
		var object map[string]any
		err := d.Decode(&object)
		if errors.Is(err, io.EOF) {
			break
		}
		must(t, err)
		text, err := json.Marshal(object)
		must(t, err)
		name := object["metadata"].(map[string]any)["name"].(string)
		objects[object["kind"].(string)+"/"+name] = string(text)
		if !strings.Contains(string(text), `"team":"data"`) ||
			object["metadata"].(map[string]any)["namespace"] != s.namespace {
			t.Errorf("%s lacks the common label or the namespace", name)
		}
		if api := object["apiVersion"].(string); !strings.Contains(api, "coreos") &&
			!strings.Contains(api, "cert-manager") {
			s.feed("kubectl apply --dry-run=server -f -", string(text))
		}
	}
	for name, parts := range map[string][]string{
		"StatefulSet/oncelog": {
			`"tier":"storage"`, `"priorityClassName":"critical"`, `"nodeAffinity"`,
			`"podAntiAffinity":{"required`, `"serviceAccountName":"own"`, `{"name":"more"}`,
			`"securityContext":{"fsGroupChangePolicy":"OnRootMismatch","runAsNonRoot":true,"sec`,
			`{"name":"A","value":"b"}`, `"mountPath":"/extra"`, `"secretName":"oncelog-tls"`,
		},
		"ServiceAccount/own": {`"example.org/role":"logs"`},
		"Service/oncelog-2-external": {
			`"type":"LoadBalancer"`, `"kafka-2.example.org"`, `"192.0.2.0/24"`,
			`"externalTrafficPolicy":"Local"`,
		},
		"Certificate/oncelog": {
			`"*.` + s.domain() + `"`, `"kafka-2.example.org"`, `"kafka.example.org"`,
			`"ipAddresses":["192.0.2.7"]`, `"secretName":"oncelog-tls"`,
		},
		"ServiceMonitor/oncelog": {
			`"release":"monitoring"`, `"password":{"key":"metrics-password","name":"oncelog"}`,
			`"serverName":"` + s.domain() + `"`, `{"key":"ca.crt","name":"oncelog-tls"}`,
		},
		"PrometheusRule/oncelog": {`"alert":"OncelogDown"`, `{{ $labels.instance }}`},
	} {
		for _, part := range parts {
			if !strings.Contains(objects[name], part) {
				t.Errorf("%s lacks %s: %.3000s", name, part, objects[name])
			}
		}
	}
	if n := strings.Count(objects["ConfigMap/oncelog-release"], `\"users\"`); n != 1 {
		t.Error("the user for metrics would make prune remove all other users")
	}
	s.wantRefusals(template)
}

func (s *site) wantRefusals(template string) {
	const restore = "restore.enabled=true,restore.url=file:/b,"
	const consent = "acceptDeletionUntil=2027-01-08,declare.topics.a.partitions=1"
	s.run(template + " --set " + restore + "restore.flags={--at=2027-01-08T09:00:00Z}")
	for flags, text := range map[string]string{
		`settings.advertised\.listeners=x`:                 "set external.type",
		`settings.auto\.create\.topics\.enable=no`:         "must be true or false",
		"settings.metadata_log_dir=/x":                     "sets metadata_log_dir itself",
		"settings.kafka_log_retention_hours=2d":            "must be a whole number",
		"external.type=NodePort,replicas=5":                "raise it to the 5 replicas",
		"external.type=NodePort,tls.secretName=issued":     "set external.host",
		"external.type=LoadBalancer,external.host=one":     "its own name",
		"storage.storageClass=fast":                        "storageClass",
		"declare.topics.7.partitions=1":                    "quote that name",
		"declare.rights.a[0].resources[0]=7":               "quote the name",
		"env[0].name=KAFKA_LOG_DIRS":                       "remove it",
		"volumeMounts[0].mountPath=/var/lib/oncelog/data/": "hide the node's data",
		"volumes[0].name=data":                             "choose another name",
		"bucket.url=file:///var/lib/oncelog/backup":        "would be lost with",
		"prune=true,declare.quotas=":                       "is empty",
		restore + "restore.acceptExpiry=true":              "needs its last day",
		"restore.setDeclaredLogins=true":                   "needs its last day",
		restore + consent:                                  "restored records",
		restore + "restore.flags={--at=2h}":                "needs a date",
		restore + "restore.flags={--at,2h}":                "needs a date",

		"restore.enabled=true":                          "needs restore.url or bucket.url",
		"declare.users.alice.passwordSecret.key=secret": "needs a name",
		"declare.users.alice=null":                      "would keep the user",
		"external.type=NodePort,external.spec.externalTrafficPolicy=Cluster," +
			"declare.rights.a[0].from=10.0.0.0/8": "hides the addresses",
	} {
		s.refused(template+" --set "+flags, text)
	}
	const mounted = ` --set settings.remote\.log\.storage\.url=file:/b/c,` +
		"volumeMounts[0].name=b,volumeMounts[0].mountPath=/b,volumes[0].name=b,volumes[0]."
	s.run(template + mounted + "persistentVolumeClaim.claimName=shared")
	s.refused(template+mounted+"emptyDir.sizeLimit=1Gi", "would be lost with")
}

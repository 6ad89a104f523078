package deployment

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
)

// These tests cover the values that the tests on a real Kubernetes do not use, or whose effect they cannot see.

func TestAdditionsReachBothSetsOfPods(t *testing.T) {
	digest := "sha256:" + strings.Repeat("a", 64)
	r := must(renderChart(`
image: {digest: "`+digest+`"}
commonLabels: {team: shop}
sidecars: [{name: side, image: side}]
initContainers: [{name: first, image: first}]
extraEnvVarsSecret: variables
controller: {priorityClassName: high}
broker: {replicaCount: 1, resources: {limits: {memory: 5Gi}}}
`, nil))
	for name, memory := range map[string]string{"moldau": "2Gi", "moldau-broker": "5Gi"} {
		pod := findObject[*apps.StatefulSet](t, r, name).Spec.Template
		node := pod.Spec.Containers[0]
		got := []string{
			node.Image, pod.Labels["team"], pod.Spec.Containers[1].Name, pod.Spec.InitContainers[0].Name,
			node.EnvFrom[0].SecretRef.Name, pod.Spec.PriorityClassName, node.Resources.Limits.Memory().String(),
		}
		if diff := cmp.Diff([]string{"moldau@" + digest, "shop", "side", "first", "variables", "high", memory}, got); diff != "" {
			t.Errorf("%s:\n%s", name, diff)
		}
	}
	for _, object := range r {
		if o := object.(metav1.Object); o.GetLabels()["team"] != "shop" {
			t.Errorf("the %T %s lacks the common label", o, o.GetName())
		}
	}
}

func TestNetworkPolicyKeepsTheNodesPortsToTheRelease(t *testing.T) {
	r := must(renderChart(`
networkPolicy: {clientsFrom: [{podSelector: {matchLabels: {app: shop}}}]}
externalAccess: {enabled: true}
broker: {replicaCount: 1}
provisioning: {topics: [{name: orders}]}
`, nil))
	rules := findObject[*networking.NetworkPolicy](t, r, "moldau").Spec.Ingress
	allows := func(from labels.Set, port int32) bool {
		return slices.ContainsFunc(rules, func(rule networking.NetworkPolicyIngressRule) bool {
			isPort := func(p networking.NetworkPolicyPort) bool { return p.Port.IntVal == port }
			isPeer := func(p networking.NetworkPolicyPeer) bool {
				return must(metav1.LabelSelectorAsSelector(p.PodSelector)).Matches(from)
			}
			return (len(rule.Ports) == 0 || slices.ContainsFunc(rule.Ports, isPort)) && (len(rule.From) == 0 || slices.ContainsFunc(rule.From, isPeer))
		})
	}
	all := []int32{9092, 9093, 9094, 9095, 9464}
	for name, c := range map[string]struct {
		from labels.Set
		want []int32
	}{
		"a controller": {findObject[*apps.StatefulSet](t, r, "moldau").Spec.Template.Labels, all},
		"a broker":     {findObject[*apps.StatefulSet](t, r, "moldau-broker").Spec.Template.Labels, all},
		"a job":        {findObject[*batch.Job](t, r, "moldau-apply").Spec.Template.Labels, all},
		"a client":     {labels.Set{"app": "shop"}, []int32{9092, 9095}},
		"a stranger":   {nil, []int32{9095}},
	} {
		if got := slices.DeleteFunc(slices.Clone(all), func(port int32) bool { return !allows(c.from, port) }); !slices.Equal(got, c.want) {
			t.Errorf("%s reaches the ports %v, want %v", name, got, c.want)
		}
	}
}

func TestAlertsReadOnlyTheirOwnRelease(t *testing.T) {
	r := must(renderChart(prometheus+"metrics: {serviceMonitor: {enabled: true}, prometheusRule: {enabled: true}}", nil))
	job := *findObject[*monitoring.ServiceMonitor](t, r, "moldau").Spec.Endpoints[0].RelabelConfigs[0].Replacement
	for _, rule := range findObject[*monitoring.PrometheusRule](t, r, "moldau").Spec.Groups[0].Rules {
		expression := rule.Expr.String()
		if series := len(regexp.MustCompile(`moldau_\w+`).FindAllString(expression, -1)); series == 0 || strings.Count(expression, `{job="`+job+`"`) != series {
			t.Errorf("%s: not each series of %s has the job %s", rule.Alert, expression, job)
		}
	}
}

func TestCertManagerIssuesForAllNames(t *testing.T) {
	r := must(renderChart(`
tls: {issuerRef: {name: mine}, extraNames: [192.0.2.7]}
externalAccess: {enabled: true, host: "kafka-{id}.example.com"}
broker: {replicaCount: 1}
`, nil))
	spec := findObject[*unstructured.Unstructured](t, r, "moldau").Object["spec"].(map[string]any)
	for _, name := range []any{"kafka-0.example.com", "kafka-100.example.com", "moldau.shop.svc", "*.moldau-headless.shop.svc.cluster.local"} {
		if !slices.Contains(spec["dnsNames"].([]any), name) {
			t.Errorf("the certificate lacks the name %s: %v", name, spec)
		}
	}
	volumes := findObject[*apps.StatefulSet](t, r, "moldau").Spec.Template.Spec.Volumes
	isIssued := func(v core.Volume) bool { return v.Secret != nil && v.Secret.SecretName == spec["secretName"] }
	if !slices.ContainsFunc(volumes, isIssued) || !cmp.Equal(spec["ipAddresses"], []any{"192.0.2.7"}) {
		t.Errorf("the certificate is %v, and the volumes are %v", spec, volumes)
	}
}

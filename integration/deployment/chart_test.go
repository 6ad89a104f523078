package deployment

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/labels"
)

func valuesWithProtocol(protocol string) string {
	return strings.ReplaceAll("listeners: {client: {protocol: ?}, interbroker: {protocol: ?}, controller: {protocol: ?}}\n", "?", protocol)
}

const (
	withoutACLs = "acls: {enabled: false}\n"
	prometheus  = "networkPolicy: {adminFrom: [{podSelector: {matchLabels: {app: prometheus}}}]}\n"
)

const optionalValues = `
image: {registry: registry.example, tag: "1.0", pullSecrets: [pull]}
extraEnvVars: [{name: TZ, value: UTC}]
sasl: {existingSecret: passwords}
tls: {existingSecret: certificate}
metrics: {serviceMonitor: {enabled: true, labels: {release: prometheus}}}
controller:
  replicaCount: 5
  persistence: {storageClass: fast}
  podSecurityContext: {enabled: false}
  podLabels: {team: a}
  podAnnotations: {note: b}
  nodeSelector: {disk: ssd}
  tolerations: [{operator: Exists}]
  affinity: {nodeAffinity: {}}
  topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]
`

func TestObjectsAreValidAndSelectThePods(t *testing.T) {
	for name, c := range map[string]struct {
		release release
		objects int
	}{
		"the plain file":      {readPlainManifest(), 5},
		"the default values":  {must(renderChart("", nil)), 11},
		"no security":         {must(renderChart(valuesWithProtocol("PLAINTEXT")+withoutACLs+"networkPolicy: {enabled: false}", nil)), 8},
		"no TLS":              {must(renderChart(valuesWithProtocol("SASL_PLAINTEXT"), nil)), 10},
		"the optional values": {must(renderChart(prometheus+optionalValues, nil)), 10},
		"more brokers":        {must(renderChart("broker: {replicaCount: 2}", nil)), 12},
		"no volume or budget": {must(renderChart("controller: {persistence: {enabled: false}, pdb: {create: false}}", nil)), 10},
	} {
		t.Run(name, func(t *testing.T) {
			if len(c.release) != c.objects {
				t.Errorf("%d objects, want %d", len(c.release), c.objects)
			}
			pod := findObject[*apps.StatefulSet](t, c.release, "moldau").Spec.Template
			if pod.Spec.Containers[0].Resources.Limits.Memory().IsZero() {
				t.Error("the container has no memory limit")
			}
			checkSelector := func(selector, of labels.Set) {
				if len(selector) == 0 || !selector.AsSelector().Matches(of) {
					t.Errorf("the selector %v does not fit the labels %v", selector, of)
				}
			}
			for _, object := range c.release {
				switch o := object.(type) {
				case *apps.StatefulSet:
					checkSelector(o.Spec.Selector.MatchLabels, o.Spec.Template.Labels)
				case *policy.PodDisruptionBudget:
					checkSelector(o.Spec.Selector.MatchLabels, pod.Labels)
				case *core.Service:
					checkSelector(o.Spec.Selector, pod.Labels)
					for _, port := range o.Spec.Ports {
						if got := findContainerPort(pod.Spec.Containers[0], port.TargetPort.StrVal); got != port.Port {
							t.Errorf("port %d of %s leads to container port %d", port.Port, o.Name, got)
						}
					}
				case *monitoring.ServiceMonitor:
					headless := findObject[*core.Service](t, c.release, "moldau-headless")
					checkSelector(o.Spec.Selector.MatchLabels, headless.Labels)
					if !slices.ContainsFunc(headless.Spec.Ports, func(p core.ServicePort) bool { return p.Name == o.Spec.Endpoints[0].Port }) {
						t.Errorf("the Service has no port %s", o.Spec.Endpoints[0].Port)
					}
				}
			}
		})
	}
}

// findContainerPort returns the number of a named port, or 0.
func findContainerPort(c core.Container, name string) int32 {
	for _, port := range c.Ports {
		if port.Name == name {
			return port.ContainerPort
		}
	}
	return 0
}

func TestWrongValuesAreRefused(t *testing.T) {
	installed := must(renderChart("", nil))
	for values, want := range map[string]string{
		"externalAccess: {enable: true}":                                                         "externalAccess",
		"externalAccess: {enabled: true, host: kafka.example}":                                   "a name of its own",
		"externalAccess: {enabled: true, type: NodePort, nodePorts: [31000]}":                    "each of the 3 pods",
		"tls: {issuerRef: {name: a}}":                                                            "same ca.crt",
		"networkPolicy: {enabled: false, clientsFrom: [{podSelector: {}}]}":                      "need networkPolicy.enabled",
		"listeners: {controller: {protocol: SSL}}":                                               "must stay SASL_SSL",
		"sasl: {controller: {password: another}}":                                                "sasl.controller must stay",
		"controller: {persistence: {size: 9Gi}}":                                                 "Grow the volumes",
		"provisioning: {users: [{name: user1, passwordSecret: {name: a, key: b}}]}":              "in both",
		"listeners: {client: {protocol: TLS}}":                                                   "protocol",
		"listeners: {client: {protocol: SASL_PLAINTEXT, sslClientAuth: required}}":               "needs the protocol SSL",
		"sasl: {client: {passwords: 'a,b'}}":                                                     "one password for each user",
		"overrideConfiguration: {super.users: [a, b]}":                                           "super.users",
		"sasl: {client: {passwords: [12345678]}}":                                                "passwords",
		"sasl: {client: {passwords: [no]}}":                                                      "passwords",
		"sasl: {client: {users: [007]}}":                                                         "users",
		"controller: {podLabels: {version: 1.10}}":                                               "podLabels",
		"overrideConfiguration: {ssl.key.password: 007}":                                         "in quotes",
		"overrideConfiguration: {a: 9223372036854775807}":                                        "in quotes",
		"controller: {replicaCount: 5}":                                                          "must stay 3",
		"overrideConfiguration: {log.dirs: /other}":                                              "log.dirs must stay",
		"{remote: {url: 's3://b'}, backup: {restorePoint: a}, provisioning: {delete: [topics]}}": "provisioning.enabled=false",
		"backup: {enabled: true}":                                                                "needs remote.url",
		"{remote: {url: 's3://b'}, backup: {enabled: true}}":                                     "backup.allowUnencrypted",
		"metrics: {serviceMonitor: {enabled: true}}":                                             "networkPolicy.adminFrom",
		"listeners: {client: {protocol: SSL}}":                                                   "acls.enabled to true or false",
		"controller: {resources: {limit: {}}}":                                                   "unknown field",
	} {
		if _, err := renderChart(values, installed); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", values, err, want)
		}
	}
	if _, err := renderChart("{externalAccess: {enabled: true}, tls: {issuerRef: {name: a}}}", nil); err == nil || !strings.Contains(err.Error(), "outside names") {
		t.Errorf("an issuer without the outside names: got %v", err)
	}
}

func TestOnlyScalingDownHasAHook(t *testing.T) {
	installed := must(renderChart("broker: {replicaCount: 3}", nil))
	for values, want := range map[string]string{"broker: {replicaCount: 3}": "", "broker: {replicaCount: 1}": "101 102", "": "100 101 102"} {
		got := ""
		for _, object := range must(renderChart(values, installed)) {
			if job, ok := object.(*batch.Job); ok && job.Name == "moldau-scale-down" {
				_, got, _ = strings.Cut(strings.Join(job.Spec.Template.Spec.Containers[0].Command, " "), "may-stop --permanent ")
			}
		}
		if got, _, _ = strings.Cut(got, " --"); got != want {
			t.Errorf("%s: the hook asks for the brokers %q, want %q", values, got, want)
		}
	}
}

func TestUpgradeKeepsGeneratedSecrets(t *testing.T) {
	installed := must(renderChart("", nil))
	if diff := cmp.Diff(selectObjectsToKeep(t, installed), selectObjectsToKeep(t, must(renderChart("", installed)))); diff != "" {
		t.Errorf("an upgrade with the same values changes objects:\n%s", diff)
	}
	before := readClientPasswords(t, installed)
	after := readClientPasswords(t, must(renderChart("acls: {enabled: true}\nsasl: {client: {users: [new, user1]}}", installed)))
	if after[1] != before[0] || after[0] == before[0] {
		t.Errorf("the passwords %q became %q after a user was inserted", before, after)
	}
}

func TestQuotedNumbersStayTexts(t *testing.T) {
	r := must(renderChart(`{sasl: {client: {passwords: ["12345678"]}}, image: {pullSecrets: ["1"]}}`, nil))
	if got := readClientPasswords(t, r); got[0] != "12345678" {
		t.Errorf("the passwords are %q", got)
	}
	must(renderChart(`sasl: {existingSecret: "1"}`+"\n"+`tls: {existingSecret: "no"}`, nil))
}

func selectObjectsToKeep(t *testing.T, r release) map[string]any {
	return map[string]any{
		"passwords":   findObject[*core.Secret](t, r, "moldau-user-passwords"),
		"certificate": findObject[*core.Secret](t, r, "moldau-tls"),
		"pods":        findObject[*apps.StatefulSet](t, r, "moldau"),
	}
}

func readClientPasswords(t *testing.T, r release) []string {
	return strings.Split(string(findObject[*core.Secret](t, r, "moldau-user-passwords").Data["client-passwords"]), ",")
}

func TestOverridesReachTheSettingsAndRestartThePods(t *testing.T) {
	changed := must(renderChart(`overrideConfiguration: {log.retention.ms: 604800000, auto.create.topics.enable: false, rule: 'a\b'}`, nil))
	settings := findObject[*core.ConfigMap](t, changed, "moldau").Data["server.properties"]
	if want := "auto.create.topics.enable=false\nlog.retention.ms=604800000\nrule=a\\\\b\n"; !strings.HasSuffix(settings, want) {
		t.Errorf("the settings are\n%s", settings)
	}
	if cmp.Equal(findObject[*apps.StatefulSet](t, changed, "moldau"), findObject[*apps.StatefulSet](t, must(renderChart("", nil)), "moldau")) {
		t.Error("the StatefulSet is unchanged, so the pods keep their old settings")
	}
}

// TestConsoleUsesTheClientListener checks that the chart tells the web console to use the client
// listener. Otherwise the console would choose the better protected listener, and ask for the
// password of the nodes.
func TestConsoleUsesTheClientListener(t *testing.T) {
	objects := must(renderChart(withoutACLs+"listeners: {client: {protocol: PLAINTEXT}}", nil))
	if settings := findObject[*core.ConfigMap](t, objects, "moldau").Data["server.properties"]; !strings.Contains(settings, "\nmoldau.console.listener=CLIENT\n") {
		t.Errorf("the settings are\n%s", settings)
	}
}

func TestSchemaRegistryIsOneValue(t *testing.T) {
	for values, want := range map[string]bool{"": false, "schemaRegistry: {enabled: true}": true} {
		objects := must(renderChart(values, nil))
		listens := strings.Contains(findObject[*core.ConfigMap](t, objects, "moldau").Data["server.properties"], "\nmoldau.registry.listener=:8081\n")
		if ports := findObject[*core.Service](t, objects, "moldau").Spec.Ports; listens != want || (ports[len(ports)-1].Port == 8081) != want {
			t.Errorf("with %q, the listener is %v and the ports are %v", values, listens, ports)
		}
	}
}

func TestTablesAreOneValue(t *testing.T) {
	for values, want := range map[string]bool{"": false, "tables: {url: 's3://lake/kafka'}": true} {
		objects := must(renderChart(values, nil))
		listens := strings.Contains(findObject[*core.ConfigMap](t, objects, "moldau").Data["server.properties"], "\nmoldau.tables.url=s3://lake/kafka\nmoldau.tables.listener=:8181\n")
		if ports := findObject[*core.Service](t, objects, "moldau").Spec.Ports; listens != want || (ports[len(ports)-1].Port == 8181) != want {
			t.Errorf("with %q, the listener is %v and the ports are %v", values, listens, ports)
		}
	}
}

func TestStoreSecretsAreMounted(t *testing.T) {
	for url, want := range map[string]string{"s3://b": "s3://b?", "s3://b?region=eu": "s3://b?region=eu&"} {
		objects := must(renderChart("remote: {url: '"+url+"', existingCASecret: ca, existingKeySecret: key}", nil))
		settings := findObject[*core.ConfigMap](t, objects, "moldau").Data["server.properties"]
		pod := findObject[*apps.StatefulSet](t, objects, "moldau").Spec.Template.Spec
		paths := map[string]string{}
		for _, v := range pod.Volumes {
			if i := slices.IndexFunc(pod.Containers[0].VolumeMounts, func(m core.VolumeMount) bool { return m.Name == v.Name }); i >= 0 && v.Secret != nil {
				paths[v.Secret.SecretName] = pod.Containers[0].VolumeMounts[i].MountPath
			}
		}
		if !strings.Contains(settings, "\nmoldau.remote.url="+want+"key-file="+paths["key"]+"/backup.key\n") ||
			!slices.Contains(pod.Containers[0].Env, core.EnvVar{Name: "AWS_CA_BUNDLE", Value: paths["ca"] + "/ca.crt"}) {
			t.Errorf("the secrets are at %v, and the settings are\n%s", paths, settings)
		}
	}
}

func TestMirrorSourcesAreMounted(t *testing.T) {
	if settings := findObject[*core.ConfigMap](t, must(renderChart("", nil)), "moldau").Data["server.properties"]; strings.Contains(settings, "mirror") {
		t.Errorf("without sources, the settings are\n%s", settings)
	}
	if _, err := renderChart("mirror: {sources: {Old_1: login}}", nil); err == nil {
		t.Error("the chart takes a name that the brokers refuse")
	}
	objects := must(renderChart("mirror: {sources: {old: old-login, west: west-login}}", nil))
	pod, paths := findObject[*apps.StatefulSet](t, objects, "moldau").Spec.Template.Spec, map[string]string{}
	for _, v := range pod.Volumes {
		if i := slices.IndexFunc(pod.Containers[0].VolumeMounts, func(m core.VolumeMount) bool { return m.Name == v.Name }); i >= 0 && v.Secret != nil {
			paths[v.Secret.SecretName] = pod.Containers[0].VolumeMounts[i].MountPath
		}
	}
	want := "\nmoldau.mirror.sources=old:" + paths["old-login"] + "/client.properties,west:" + paths["west-login"] + "/client.properties\n"
	if settings := findObject[*core.ConfigMap](t, objects, "moldau").Data["server.properties"]; !strings.Contains(settings, want) {
		t.Errorf("the secrets are at %v, and the settings are\n%s", paths, settings)
	}
}

func TestStoreValuesReachTheNodeAndItsRestore(t *testing.T) {
	const url = "s3://backups/kafka?endpoint=https://s3.example&region=eu"
	objects := must(renderChart("remote: {url: '"+url+"', existingSecret: keys, serviceAccountName: role}\nbackup: {enabled: true, allowUnencrypted: true, restorePoint: '0007'}\nbroker: {replicaCount: 2}", nil))
	if settings := findObject[*core.ConfigMap](t, objects, "moldau").Data["server.properties"]; !strings.Contains(settings, "\nmoldau.remote.url="+url+"\nmoldau.backup.enable=true\nmoldau.backup.allow.unencrypted=true\n") {
		t.Errorf("the settings are\n%s", settings)
	}
	pod := findObject[*apps.StatefulSet](t, objects, "moldau").Spec.Template.Spec
	node, restore := pod.Containers[0], pod.InitContainers[0]
	hasKey := slices.ContainsFunc(node.Env, func(v core.EnvVar) bool {
		return v.Name == "AWS_SECRET_ACCESS_KEY" && v.ValueFrom.SecretKeyRef.Name == "keys"
	})
	if !hasKey || pod.ServiceAccountName != "role" || !strings.HasSuffix(strings.Join(restore.Command, " "), "--if-empty --brokers 0,1,2,100,101 --apply --restore-point 0007") {
		t.Errorf("the pod is %+v", pod)
	}
	if diff := cmp.Diff(node.Env, restore.Env) + cmp.Diff(node.VolumeMounts, restore.VolumeMounts); diff != "" {
		t.Errorf("the restore does not see what the node sees:\n%s", diff)
	}
}

func TestUpgradesThatWouldOpenAccessAreRefused(t *testing.T) {
	const withoutVolumes = "controller: {persistence: {enabled: false}}\n"
	own := findObject[*core.Secret](t, must(renderChart("", nil)), "moldau-user-passwords")
	own.Name = "own"
	for _, c := range []struct{ before, after, want string }{
		{"", withoutACLs, "turn the ACLs off"},
		{"", withoutACLs + "allowLessSecurity: true", ""},
		{"", "listeners: {client: {protocol: SASL_PLAINTEXT}}", "CLIENT:SASL_SSL into CLIENT:SASL_PLAINTEXT"},
		{"", "{acls: {enabled: true}, listeners: {client: {protocol: SSL}}}", "CLIENT:SASL_SSL into CLIENT:SSL"},
		{"acls: {enabled: true}", "", "make user1 a super user"},
		{"", "sasl: {client: {users: [new, user1]}}", "make new a super user"},
		{"", "sasl: {client: {users: [user1, new]}}", ""},
		{"externalAccess: {enabled: true}", "", ""},
		{withoutVolumes, withoutVolumes, ""},
		{withoutVolumes, withoutVolumes + "sasl: {client: {users: [user1, other]}}", "without persistence"},
		{withoutVolumes, withoutVolumes + "sasl: {client: {passwords: [other]}}", "without persistence"},
		{"sasl: {existingSecret: own}", "sasl: {existingSecret: own}", ""},
		{"sasl: {existingSecret: own}", "sasl: {existingSecret: own, client: {users: [user1, other]}}", `must have "user1,other" in its key client-users`},
		{"externalAccess: {enabled: true}", "externalAccess: {enabled: true, port: 9999}", "externalAccess.port must stay"},
	} {
		_, err := renderChart(c.after, append(must(renderChart(c.before, nil)), own))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.after, err, c.want)
		}
	}
}

// The user changes that Secret before the upgrade, so a pod of the old revision must not bring its own names.
func TestNamesComeWithThePasswordsOfAnExistingSecret(t *testing.T) {
	env := findObject[*apps.StatefulSet](t, must(renderChart("sasl: {existingSecret: own}", nil)), "moldau").Spec.Template.Spec.Containers[0].Env
	if !slices.ContainsFunc(env, func(v core.EnvVar) bool {
		return v.Name == "KAFKA_CLIENT_USERS" && v.ValueFrom != nil && v.ValueFrom.SecretKeyRef.Name == "own"
	}) {
		t.Errorf("the variables are %+v", env)
	}
}

func TestDefaultsHaveTLSAndACLs(t *testing.T) {
	const nodes = "User:inter_broker_user;User:controller_user"
	for values, superUsers := range map[string]string{
		"": "User:user1;" + nodes, "sasl: {client: {users: [admin, shop]}}": "User:admin;" + nodes, "acls: {enabled: true}": nodes,
	} {
		settings := findObject[*core.ConfigMap](t, must(renderChart(values, nil)), "moldau").Data["server.properties"]
		for _, want := range []string{"=CLIENT:SASL_SSL,INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL\n", ".StandardAuthorizer\n", "\nsuper.users=" + superUsers + "\n"} {
			if !strings.Contains(settings, want) {
				t.Errorf("with %q, the settings lack %q:\n%s", values, want, settings)
			}
		}
	}
}

// Release 0.3.0 had SASL_PLAINTEXT and no ACLs by default. Its upgrade must not cut off nodes or clients.
func TestUpgradeOfAnOpenClusterSaysWhatToRepeat(t *testing.T) {
	open := valuesWithProtocol("SASL_PLAINTEXT") + withoutACLs
	installed := must(renderChart(open+"networkPolicy: {enabled: false}", nil))
	for values, want := range map[string]string{
		"":                                   "repeat the protocols of the listeners (CLIENT:SASL_PLAINTEXT,",
		valuesWithProtocol("SASL_PLAINTEXT"): "set acls.enabled to false",
		withoutACLs:                          "the running listeners are CLIENT:SASL_PLAINTEXT,",
		open:                                 "",
	} {
		if _, err := renderChart(values, installed); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", values, err, want)
		}
	}
}

func TestNamesFitTheLimitsOfKubernetes(t *testing.T) {
	const brokers, bitnami = "broker: {replicaCount: 1}", "bitnami: {enabled: true}"
	for _, c := range []struct {
		length int
		values string
		fits   bool
	}{
		{52, "provisioning: {quotas: [{user: a}]}", true}, {45, brokers, true}, {46, brokers, false}, {41, bitnami, true}, {42, bitnami, false},
	} {
		objects, err := renderChart("fullnameOverride: "+strings.Repeat("a", c.length)+"\n"+c.values, nil)
		if (err == nil) != c.fits || err != nil && !strings.Contains(err.Error(), "Kubernetes allows 52") {
			t.Errorf("%+v: got %v", c, err)
		}
		for _, object := range objects {
			if job, ok := object.(*batch.Job); ok && len(job.Name) > 63 {
				t.Errorf("the name %s is too long for the label of its pods", job.Name)
			}
		}
	}
}

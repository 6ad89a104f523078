package kubernetes

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestScaling(t *testing.T) {
	n := newNamespace(t, "restricted")
	n.play("Install")
	l := n.startLedger("ledger", 3, n.insideAccessTo("moldau"))
	grow := func() {
		n.play("Add brokers")
		n.wantRefusal("upgrade --set broker.replicaCount=0 || { kubectl logs job/moldau-scale-down; false; }", "would lose a replica")
		l.note("from three to five")
	}
	grow()
	n.wantRefusal("helm rollback moldau 1 || { kubectl logs job/moldau-rollback; false; }", "would lose a replica")
	n.wantSamePods(func() { n.run("helm rollback moldau $(kubectl get configmap moldau -o jsonpath='{.data.revision}')") })
	n.play("Remove brokers")
	l.note("from five to three")
	// Otherwise the alert MoldauBrokerFenced fires. Only the active controller counts.
	n.want(`for pod in 0 1 2; do kubectl exec moldau-$pod -- wget -qO- localhost:9464/metrics; done |
		awk '/^moldau_controller_fenced_brokers / { found = 1; sum += $2 } END { print "found", found, "fenced", sum }'`, "found 1 fenced 0\n")
	n.wantSamePods(func() { n.run("helm rollback moldau 1 --wait") })
	grow()
	n.wantRefusal("upgrade --set controller.persistence.size=16Gi", "Grow the volumes")
	n.wantSamePods(func() { n.play("Grow the volumes", "SIZE=16Gi") })
	for _, pod := range []string{"moldau-0", "moldau-broker-1"} {
		n.want("kubectl exec "+pod+" -- df -h /var/lib/kafka/data", " 15.9G ")
	}
	l.note("larger volumes")
	l.finish()
}

func TestLosses(t *testing.T) {
	n := newNamespace(t, "restricted")
	n.play("Install")
	const defaultReplicas = -1
	l := n.startLedger("ledger", defaultReplicas, n.insideAccessTo("moldau"))
	recovered := func(what string) {
		n.awaitPods(3)
		n.await("cluster status")
		l.note(what)
	}
	// A deleted pod would stop in order. A process that is killed first does not.
	kill := func(pods string) {
		n.run(`for pod in ` + pods + `; do
			uid=$(kubectl get pod $pod -o jsonpath='{.metadata.uid}')
			processes+=" $(find /sys/fs/cgroup/freezer -path "*/pod$uid/*" -name cgroup.procs -exec cat {} +)"
		done
		kill -KILL $processes
		kubectl delete pod --force --grace-period 0 ` + pods)
	}
	kill("moldau-1")
	recovered("a lost pod")
	kill("moldau-0 moldau-1 moldau-2")
	recovered("the loss of all pods")
	for _, pod := range []string{"moldau-0", "moldau-1", "moldau-2"} {
		n.run("kubectl exec " + pod + " -- touch /var/lib/kafka/data/old")
		n.play("Replace a volume", "POD="+pod)
		recovered("the lost volume of " + pod)
		n.run("kubectl exec " + pod + " -- test ! -e /var/lib/kafka/data/old")
	}

	// The guide says to stop the producers. The clients keep their password and the authority that they trust.
	l.stop()
	n.play("Uninstall")
	n.play("Install")
	l.check()
}

func TestOutside(t *testing.T) {
	n := newNamespace(t, "restricted")
	n.play("Install")
	inside := n.startLedger("inside", 3, n.insideAccessTo("moldau"))
	var outside *ledger
	for _, kind := range []string{"NodePort", "LoadBalancer"} {
		if outside != nil {
			outside.finish()
		}
		var seeds []string
		for _, match := range regexp.MustCompile(`clients outside Kubernetes (\S+)`).FindAllStringSubmatch(n.play("Connect from outside Kubernetes", "TYPE="+kind), -1) {
			seeds = append(seeds, match[1])
		}
		if len(seeds) != 3 || strings.HasPrefix(seeds[0], "198.51.100.") != (kind == "LoadBalancer") {
			t.Fatalf("the addresses of the type %s are %v", kind, seeds)
		}
		outside = n.startLedger(kind, 3, n.accessTo("moldau", dialOutside, seeds...))
		n.run("kubectl delete pod moldau-1")
		n.awaitPods(3)
		outside.note("a restart behind a " + kind)
	}
	n.play("Spread replicas across zones")
	outside.note("racks")
	brokers, err := kadm.NewClient(outside.client).ListBrokers(t.Context())
	n.must(err)
	racks := map[string]bool{}
	for _, b := range brokers {
		racks[*b.Rack] = true
		n.want(fmt.Sprintf("kubectl get node $(kubectl get pod moldau-%d -o jsonpath='{.spec.nodeName}') --show-labels", b.NodeID), "/zone="+*b.Rack)
	}
	if len(racks) != 3 {
		t.Errorf("the brokers are in the racks %v, want three", racks)
	}
	n.run("kubectl exec moldau-0 -- test ! -e /var/run/secrets -a ! -e /etc/kafka/secrets/ca.key")
	outside.finish()
	inside.finish()
}

func TestValues(t *testing.T) {
	n := newNamespace(t, "restricted")
	n.play("Install")
	l := n.startLedger("ledger", 3, n.insideAccessTo("moldau"))
	for values, reason := range map[string]string{
		`overrideConfiguration.num\.partitions=many`:                                     "num.partitions",
		`overrideConfiguration.listener\.name\.client\.ssl\.keystore\.location=/nowhere`: "/nowhere",
		"listeners.controller.protocol=SASL_PLAINTEXT":                                   "must stay SASL_SSL",
		"sasl.interbroker.password=another":                                              "sasl.interbroker must stay",
		"tls.issuerRef.name=another":                                                     "same ca.crt",
		"rack.nodeLabel=room":                                                            "has the label room",
		"fullnameOverride=another":                                                       "replace it by an empty another",
	} {
		n.wantRefusal("upgrade --set '"+values+"' || { kubectl logs job/moldau-check --all-containers; false; }", reason)
		n.run("kubectl delete job moldau-check --ignore-not-found")
	}
	// A refused upgrade leaves no value behind for the next one.
	n.run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=partner -keyout partner.key -out partner.pem")
	n.play("Mount a file")
	n.want("openssl s_client -connect moldau."+n.name+".svc.cluster.local:9092 </dev/null || true", "CA names\nCN = partner")

	n.play("Manage topics, users and ACLs", "SHOP_PASSWORD=secret")
	shop := n.newClient(l.access.as("shop", "secret"))
	for topic, want := range map[string]error{"orders": nil, "ledger": kerr.TopicAuthorizationFailed} {
		if err := shop.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr(); !errors.Is(err, want) {
			t.Errorf("shop writes to %s: got %v, want %v", topic, err, want)
		}
	}
	// The chart's own users stay, so the ledger can still log in.
	n.wantSamePods(func() {
		n.run(`upgrade --set-json 'provisioning.users=[]' --set 'provisioning.delete={users}'`)
	})
	users, err := kadm.NewClient(l.client).DescribeUserSCRAMs(t.Context())
	n.must(err)
	if _, stays := users["shop"]; stays || len(users) != 3 {
		t.Errorf("the users are %v", users)
	}
	// A rollback takes the ACLs back, and keeps a topic that the older list lacks.
	n.wantSamePods(func() {
		n.run(`upgrade --set 'provisioning.delete={acls,topics},provisioning.keep.topics={ledger},provisioning.deleteRecords=true'
			good=$(kubectl get configmap moldau -o jsonpath='{.data.revision}')
			upgrade --set-json 'provisioning={"topics": [{"name": "newer"}], "acls": [{"principal": "User:*", "topic": "*", "operations": ["all"]}], "delete": []}'
			helm rollback moldau $good --wait`)
	})
	const asNode = " -b localhost:9094 --command-config /etc/moldau/chart/client.properties --user inter_broker_user"
	n.await("acls=$(kubectl exec moldau-0 -- moldau acls list" + asNode + `); grep User:shop <<<"$acls"; [[ $acls != *'User:*'* ]]`)
	n.want("kubectl exec moldau-0 -- moldau topics list"+asNode, "newer")
	l.finish()
}

// TestOldPodReturns loses a pod that an upgrade has not reached yet. Kubernetes gives it the old template, but the new Secrets.
func TestOldPodReturns(t *testing.T) {
	n := newNamespace(t, "restricted")
	n.run("helm install moldau deploy/helm/moldau --wait")
	l := n.startLedger("ledger", 3, n.insideAccessTo("moldau"))
	n.run(`upgrade --set 'sasl.client.users={user1,user2},externalAccess.enabled=true,controller.updateStrategy.rollingUpdate.partition=3'
		kubectl delete pod moldau-0`)
	n.awaitPods(3)
	n.run("kubectl exec moldau-0 -- sh -c '! grep EXTERNAL /mnt/shared/config/server.properties'") // It is still the old pod.
	l.finish()
}

// TestLateFailure lets the last job of an upgrade fail. The next upgrade must keep the values that run.
func TestLateFailure(t *testing.T) {
	n := newNamespace(t, "restricted")
	n.run("helm install moldau deploy/helm/moldau --set controller.replicaCount=1,acls.enabled=false --wait")
	n.want(`! upgrade --set 'acls.enabled=true,provisioning.topics[0].nmae=orders'`, "post-upgrade hooks failed")
	n.wantRefusal("helm upgrade moldau deploy/helm/moldau --reset-then-reuse-values", "turn the ACLs off")
	n.wantSamePods(func() { n.run(`upgrade --set-json 'provisioning.topics=[{"name": "orders"}]'`) })
	n.want("kubectl exec moldau-0 -- cat /mnt/shared/config/server.properties", "authorizer.class.name")
}

// TestOtherShapes starts what the other tests do not: the plain file, a single node, and nodes that log in with certificates.
func TestOtherShapes(t *testing.T) {
	n := newNamespace(t, "restricted")
	for _, shape := range []struct {
		install, uninstall, release string
		pods                        int
	}{
		{"kubectl create -f deploy/kubernetes/moldau.yaml", "kubectl delete -f deploy/kubernetes/moldau.yaml --cascade=foreground", "moldau", 3},
		{"helm install one-moldau deploy/helm/moldau --set controller.replicaCount=1", "helm uninstall one-moldau; kubectl wait pod/one-moldau-0 --for delete --timeout 5m", "one-moldau", 1},
		{
			"helm install ssl-moldau deploy/helm/moldau --set listeners.interbroker.protocol=SSL,listeners.controller.protocol=SSL" +
				" --set acls.enabled=true,acls.superUsers={User:user1},provisioning.topics[0].name=orders", "helm uninstall ssl-moldau", "ssl-moldau", 3,
		},
	} {
		n.run(shape.install)
		n.awaitPods(shape.pods)
		l := n.startLedger("ledger", -1, n.insideAccessTo(shape.release))
		n.run("kubectl delete pod " + shape.release + "-0")
		n.awaitPods(shape.pods)
		l.finish()
		n.run(shape.uninstall)
	}
}

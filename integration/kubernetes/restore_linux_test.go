package kubernetes

import (
	"context"
	"fmt"
	"regexp"
	"testing"
	"time"
)

// TestRestore deletes the namespace, and with it all volumes and Secrets.
func TestRestore(t *testing.T) {
	n := newNamespace(t, "restricted")
	url := "URL=s3://backups/" + n.name + "?endpoint=http://192.0.2.1:3900&region=garage"
	n.run(`cp "$BED/bucket.env" .`)
	n.play("Install")
	before := n.startLedger("before", 3, n.insideAccessTo("moldau"))
	n.play("Back up", url)
	// These lists are older than the topic, and must not delete it.
	n.run("echo 'provisioning: {topics: [{name: older}], delete: [topics]}' >>saved-values.yaml")
	before.stop()
	// A backup has only what is older than its newest restore point.
	stopped := time.Now()
	before.retry("the backup has all records", func(context.Context) error {
		since := time.Since(stopped)
		status, _ := n.try("cluster status")
		if match := regexp.MustCompile(`newest consistent backup is (\w+) old`).FindStringSubmatch(status); match != nil {
			if age, err := time.ParseDuration(match[1]); err == nil && age+time.Second < since {
				return nil
			}
		}
		return fmt.Errorf("the status is\n%s", status)
	})
	n.run("kubectl exec moldau-0 -- moldau remote verify")

	began := time.Now()
	n.run("kubectl delete namespace " + n.name)
	t.Logf("the namespace is gone after %v", time.Since(began).Round(time.Second))
	n.create("restricted")
	verified := n.run(n.guide["Restore"][0], url)
	point := regexp.MustCompile(`restore point (\S*\d\S*\w)`).FindStringSubmatch(verified)
	if point == nil {
		t.Fatalf("no restore point in\n%s", verified)
	}
	n.play("Restore", url, "POINT="+point[1])
	// Both clients have the old password and trust the old authority.
	after := n.startLedger("after", 3, before.access)
	before.check()
	n.play("Replace a volume", "POD=moldau-1")
	n.awaitPods(3)
	after.finish()
}

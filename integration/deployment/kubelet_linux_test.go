package deployment

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"

	"github.com/moldau-broker/moldau/integration/testbed"
)

// kubelet runs the pods of a StatefulSet as Kubernetes would. It takes the command, environment
// variables, volumes and probes from the Kubernetes objects. Each pod gets a new IP address and a
// read-only root file system whose only program is the moldau binary.
type kubelet struct {
	t         *testing.T
	release   release
	set       *apps.StatefulSet
	container core.Container
	dns       *clusterDNS
	claims    string // The directory with all persistent volumes.
	pods      []*pod // By ordinal.
}

type pod struct {
	name    string
	dnsName string
	host    testbed.VirtualHost
	process *exec.Cmd
	enter   []string // Runs a command in the pod.
}

// hostsCreated counts the pods of all tests, so that no address is used twice.
var hostsCreated int

func newKubelet(t *testing.T, r release) *kubelet {
	set := findObject[*apps.StatefulSet](t, r, "moldau")
	// The test starts all pods at once and publishes their DNS names before they are ready.
	// Kubernetes does the same only if these fields are set.
	service := findObject[*core.Service](t, r, set.Spec.ServiceName).Spec
	if set.Spec.PodManagementPolicy != apps.ParallelPodManagement || !service.PublishNotReadyAddresses || service.ClusterIP != core.ClusterIPNone {
		t.Fatal("the pods cannot find each other before they are ready")
	}
	return &kubelet{t, r, set, set.Spec.Template.Spec.Containers[0], startClusterDNS(t), t.TempDir(), make([]*pod, *set.Spec.Replicas)}
}

// startPod starts a pod, but does not publish its address in DNS.
func (k *kubelet) startPod(ordinal int) *pod {
	hostsCreated++
	p := &pod{name: fmt.Sprintf("%s-%d", k.set.Name, ordinal), host: testbed.NewVirtualHost(k.t, hostsCreated)}
	p.dnsName = fmt.Sprintf("%s.%s.%s.svc.cluster.local", p.name, k.set.Spec.ServiceName, namespace)
	p.enter = slices.Concat(p.host.Exec, []string{"unshare", "--root=" + k.mountRoot(p)})
	line := slices.Concat(p.enter, k.container.Command, k.container.Args)
	var output bytes.Buffer
	p.process = exec.Command(line[0], line[1:]...)
	p.process.Env, p.process.Stdout, p.process.Stderr = k.buildEnvironment(p, ordinal), &output, &output
	panicOnError(p.process.Start())
	k.t.Cleanup(func() {
		_, _ = p.process.Process.Kill(), p.process.Wait() // The pod may have ended already.
		if k.t.Failed() {
			k.t.Logf("%s at %s wrote:\n%s", p.name, p.host.IP, &output)
		}
	})
	k.pods[ordinal] = p
	return p
}

// exec runs a command in a pod, as a hook or kubectl exec does.
func (p *pod) exec(command ...string) (string, error) {
	line := slices.Concat(p.enter, command)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = p.process.Env
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (k *kubelet) publishAddress(p *pod) { k.dns.addresses.Store(p.dnsName, p.host.IP) }

// deletePod ends a pod. Its name still resolves to the old address, at which nothing answers.
func (k *kubelet) deletePod(p *pod, signal syscall.Signal) {
	if hooks := k.container.Lifecycle; hooks != nil && signal == syscall.SIGTERM {
		if out, err := p.exec(hooks.PreStop.Exec.Command...); err != nil {
			k.t.Fatalf("the hook before the stop of %s: %v\n%s", p.name, err, out)
		}
	}
	panicOnError(p.process.Process.Signal(signal))
	if err := p.process.Wait(); err != nil && signal == syscall.SIGTERM {
		k.t.Fatalf("%s did not stop cleanly: %v", p.name, err)
	}
	p.host.RemoveAddress(k.t)
}

func (k *kubelet) buildEnvironment(p *pod, ordinal int) []string {
	fields := map[string]string{
		"metadata.name": p.name, "metadata.namespace": namespace,
		"metadata.labels['apps.kubernetes.io/pod-index']": strconv.Itoa(ordinal),
	}
	environment := []string{"PATH=/usr/bin"}
	var references []string
	for _, v := range k.container.Env {
		value := strings.NewReplacer(references...).Replace(v.Value)
		if from := v.ValueFrom; from != nil && from.FieldRef != nil {
			value = fields[from.FieldRef.FieldPath]
		} else if from != nil {
			value = string(findObject[*core.Secret](k.t, k.release, from.SecretKeyRef.Name).Data[from.SecretKeyRef.Key])
		}
		environment, references = append(environment, v.Name+"="+value), append(references, "$("+v.Name+")", value)
	}
	return environment
}

// mountRoot prepares the file system of a pod and returns its root directory.
func (k *kubelet) mountRoot(p *pod) string {
	root := testbed.NewRAMDisk(k.t, 1<<20).Dir
	mount := func(from, to string) {
		panicOnError(os.MkdirAll(root+to, 0o755))
		panicOnError(syscall.Mount(from, root+to, "", syscall.MS_BIND|syscall.MS_REC, ""))
	}
	mount(*binaryDir, "/usr/bin")
	mount("/proc", "/proc")
	mount(writeFiles(k.t, map[string]string{"resolv.conf": "nameserver " + testbed.Router.IP}), "/etc")
	volumes := k.provideVolumes(p)
	for _, m := range k.container.VolumeMounts {
		mount(volumes[m.Name], m.MountPath)
	}
	panicOnError(syscall.Mount("", root, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""))
	return root
}

// provideVolumes returns the directory of each volume of a pod, by the volume's name.
func (k *kubelet) provideVolumes(p *pod) map[string]string {
	dirs := map[string]string{}
	for _, claim := range k.set.Spec.VolumeClaimTemplates {
		dirs[claim.Name] = filepath.Join(k.claims, p.name, claim.Name)
		panicOnError(os.MkdirAll(filepath.Join(dirs[claim.Name], "lost+found"), 0o755)) // A new ext4 volume has this directory.
	}
	for _, v := range k.set.Spec.Template.Spec.Volumes {
		switch {
		case v.ConfigMap != nil:
			dirs[v.Name] = writeFiles(k.t, findObject[*core.ConfigMap](k.t, k.release, v.ConfigMap.Name).Data)
		case v.Secret != nil:
			dirs[v.Name] = writeFiles(k.t, findObject[*core.Secret](k.t, k.release, v.Secret.SecretName).Data)
		}
	}
	return dirs
}

// writeFiles returns a new directory with the files.
func writeFiles[T string | []byte](t *testing.T, files map[string]T) string {
	dir := t.TempDir()
	for name, content := range files {
		panicOnError(os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	return dir
}

func (k *kubelet) runProbe(p *pod, probe *core.Probe) error {
	address := net.JoinHostPort(p.host.IP, fmt.Sprint(findContainerPort(k.container, probe.HTTPGet.Port.StrVal)))
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
	resp, err := client.Get("http://" + address + probe.HTTPGet.Path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("%s of %s: %s", probe.HTTPGet.Path, p.name, must(io.ReadAll(resp.Body)))
	}
	return nil
}

func (k *kubelet) awaitProbe(probe *core.Probe, pods ...*pod) {
	k.t.Helper()
	for _, p := range pods {
		retryUntilSuccess(k.t, func() error { return k.runProbe(p, probe) })
	}
}

func retryUntilSuccess(t *testing.T, try func() error) {
	t.Helper()
	deadline := time.After(2 * time.Minute)
	for err := try(); err != nil; err = try() {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-deadline:
			t.Fatal(err)
		}
	}
}

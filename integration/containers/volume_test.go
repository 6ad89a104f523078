package containers

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/wait"
)

// stopIn is the time limit for a container to stop. After that, Docker kills it.
const stopIn = 10 * time.Second

// TestVolume checks that data on a volume survives a kill, a stop and the removal of the container.
// It covers each path at which users of the common Kafka images mount a volume.
func TestVolume(t *testing.T) {
	docker, err := testcontainers.NewDockerClientWithOpts(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { docker.Close() })
	for name, target := range map[string]string{
		"apache and confluentinc": "/var/lib/kafka/data",
		"bitnami":                 "/bitnami/kafka",
		"bitnami, above":          "/bitnami",
		"apache's default":        "/tmp/kraft-combined-logs",
		"wurstmeister":            "/kafka",
		"Kafka's default":         "/tmp/kafka-logs",
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			volume, err := docker.VolumeCreate(ctx, client.VolumeCreateOptions{})
			if err != nil {
				t.Fatal(err)
			}
			onVolume := func() testcontainers.Container {
				return startContainer(t, testcontainers.WithWaitStrategy(wait.ForLog(ready).AsRegexp()),
					testcontainers.WithConfigModifier(func(cfg *container.Config) { cfg.Hostname = "kafka" }),
					testcontainers.WithEnv(map[string]string{"KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0"}),
					testcontainers.WithHostConfigModifier(func(cfg *container.HostConfig) {
						cfg.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: volume.Volume.Name, Target: target}}
					}))
			}
			c := onVolume()
			// The address is looked up each time, because the container is restarted and replaced.
			addr := func() string { return containerIP(t, c) + ":9092" }
			produce(t, addr(), "numbers", 0, 1000)

			if _, err := docker.ContainerKill(ctx, c.GetContainerID(), client.ContainerKillOptions{Signal: "SIGKILL"}); err != nil {
				t.Fatal(err)
			}
			if err := wait.ForExit().WaitUntilReady(ctx, c); err != nil {
				t.Fatal(err)
			}
			if err := c.Start(ctx); err != nil {
				t.Fatal(err)
			}
			consume(t, addr(), "numbers", 1000)
			produce(t, addr(), "numbers", 1000, 1500)

			timeout := stopIn
			if err := c.Stop(ctx, &timeout); err != nil {
				t.Fatal(err)
			}
			if state, err := c.State(ctx); err != nil || state.ExitCode != 0 {
				t.Errorf("exit code %d (%v) after a stop, want 0:\n%s", state.ExitCode, err, logOf(t, c))
			}
			if err := c.Start(ctx); err != nil {
				t.Fatal(err)
			}
			produce(t, addr(), "numbers", 1500, 2000)
			if err := c.Terminate(ctx); err != nil {
				t.Fatal(err)
			}

			c = onVolume()
			cl := addr()
			consumeInGroup(t, cl, "numbers", "others", 2000)
			produce(t, cl, "numbers", 2000, 2001)
			if err := c.Terminate(ctx); err != nil {
				t.Fatal(err)
			}
			if _, err := docker.VolumeRemove(ctx, volume.Volume.Name, client.VolumeRemoveOptions{}); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestNoEmptyStartBesideData checks that a new container exits if it would miss the data on its volume, and that the
// setting in its message brings the records back.
func TestNoEmptyStartBesideData(t *testing.T) {
	docker, err := testcontainers.NewDockerClientWithOpts(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { docker.Close() })
	for name, tc := range map[string]struct {
		target string
		env    map[string]string // Only the first container has it.
		data   string
	}{
		"another host name":    {"/kafka", nil, "/kafka/kafka-logs-old"},
		"a forgotten variable": {"/data", map[string]string{"KAFKA_LOG_DIRS": "/data/kafka"}, "/data/kafka"},
	} {
		t.Run(name, func(t *testing.T) {
			volume, err := docker.VolumeCreate(t.Context(), client.VolumeCreateOptions{})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				if _, err := docker.VolumeRemove(context.Background(), volume.Volume.Name, client.VolumeRemoveOptions{}); err != nil {
					t.Error(err)
				}
			})
			start := func(hostname string, env map[string]string, until wait.Strategy) testcontainers.Container {
				return startContainer(t, testcontainers.WithWaitStrategy(until), testcontainers.WithEnv(env),
					testcontainers.WithConfigModifier(func(cfg *container.Config) { cfg.Hostname = hostname }),
					testcontainers.WithHostConfigModifier(func(cfg *container.HostConfig) {
						cfg.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: volume.Volume.Name, Target: tc.target}}
					}))
			}
			c := start("old", tc.env, wait.ForLog(ready).AsRegexp())
			produce(t, containerIP(t, c)+":9092", "numbers", 0, 100)
			if err := c.Terminate(t.Context()); err != nil {
				t.Fatal(err)
			}

			for range 2 { // A refused start must leave nothing that lets the next one pass.
				c = start("new", nil, wait.ForExit())
				state, err := c.State(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				if log, says := logOf(t, c), "set KAFKA_LOG_DIRS="+tc.data+"."; state.ExitCode == 0 || !strings.Contains(log, says) {
					t.Fatalf("exit code %d, want another; the log is\n%s\nwithout %q", state.ExitCode, log, says)
				}
			}

			c = start("new", map[string]string{"KAFKA_LOG_DIRS": tc.data}, wait.ForLog(ready).AsRegexp())
			consume(t, containerIP(t, c)+":9092", "numbers", 100)
		})
	}
}

// TestHostFolder checks a host directory that is mounted as the data directory. If the container's
// user cannot write to it, the container must exit with a message that names the user. Otherwise the
// broker must start, whoever owns the directory.
func TestHostFolder(t *testing.T) {
	for name, tc := range map[string]struct {
		user  string // Empty for the default user of the image.
		owner int
		mode  os.FileMode
		says  string // A part of the error message, or empty if the broker must start.
	}{
		"root's alone":                {owner: 0, mode: 0o755, says: "/var/lib/kafka/data is not writable by uid 1000, gid 0: "},
		"root's alone, another user":  {user: "4321:4321", owner: 0, mode: 0o755, says: "is not writable by uid 4321, gid 4321: "},
		"of the image's user":         {owner: 1000, mode: 0o700},
		"of any user by its number":   {user: "4321:4321", owner: 4321, mode: 0o700},
		"root's, writable by group 0": {owner: 0, mode: 0o770},
	} {
		t.Run(name, func(t *testing.T) {
			if os.Getuid() != 0 {
				t.Skip("only root gives a folder to others")
			}
			// Only root can enter the parent directories, but that does not matter for a bind mount.
			folder := filepath.Join(t.TempDir(), "data")
			if err := os.Mkdir(folder, 0o755); err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(os.Chown(folder, tc.owner, 0), os.Chmod(folder, tc.mode)); err != nil {
				t.Fatal(err)
			}
			var until wait.Strategy = wait.ForLog(ready).AsRegexp()
			if tc.says != "" {
				until = wait.ForExit()
			}
			c := startContainer(t, testcontainers.WithWaitStrategy(until),
				testcontainers.WithConfigModifier(func(cfg *container.Config) {
					if tc.user != "" {
						cfg.User = tc.user
					}
				}),
				testcontainers.WithHostConfigModifier(func(cfg *container.HostConfig) {
					cfg.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: folder, Target: "/var/lib/kafka/data"}}
				}))
			if log := logOf(t, c); !strings.Contains(log, tc.says) {
				t.Errorf("the log is\n%s\nwithout %q", log, tc.says)
			}
		})
	}
}

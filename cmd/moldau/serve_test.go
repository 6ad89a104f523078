package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/logstore/vfs/vfstest"
)

func TestStartWaitsForFreeSpace(t *testing.T) {
	slow.Test(t)
	disk, log := vfstest.NewFillingDisk(vfs.NewMemFS()), new(testkit.LogBuffer)
	disk.FillAfter(0)
	flags := serveFlags{portFile: filepath.Join(t.TempDir(), "port")}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan error, 1)
	go func() {
		done <- flags.run(ctx, broker.Config{FS: disk, Dir: "/data", Listen: "127.0.0.1:0", Logger: slog.New(slog.NewTextHandler(log, nil))})
	}()
	await := func(check func() error) {
		t.Helper()
		if err := testkit.Poll(time.Minute, 10*time.Millisecond, check); err != nil {
			t.Fatalf("%v\n%s", err, log)
		}
	}
	await(func() error {
		if !strings.Contains(log.String(), "startup continues when space is freed") {
			return errors.New("the node does not say that it waits for space")
		}
		return nil
	})
	disk.Free()
	await(func() error { _, err := os.Stat(flags.portFile); return err })
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestEmptyPathsAreRefused plays a script whose variable is not set, such as: moldau serve "$CONFIG".
func TestEmptyPathsAreRefused(t *testing.T) {
	for _, arg := range []string{"", "--config=", "--data-dir="} {
		// The invalid format keeps a broker from starting if the path passes.
		if _, message, code := executeCommand(t, "", "serve", "--log-format=xml", arg); code != 2 || !strings.Contains(message, "is empty") {
			t.Errorf("%q: exit code %d and %q", arg, code, message)
		}
	}
}

func TestBackupToABucketNeedsEncryptionOrConsent(t *testing.T) {
	const refusal = "moldau.backup.allow.unencrypted=true"
	for name, tc := range map[string]struct {
		url, consent string
		refused      bool
	}{
		"a bucket":               {"s3://b", "false", true},
		"a bucket with consent":  {"s3://b", "true", false},
		"a key":                  {"s3://b?key-file=backup.key", "false", false},
		"the server's own means": {"s3://b?sse=aws:kms", "false", false},
		"a directory":            {"file:///backup", "false", false},
	} {
		_, err := broker.New(broker.Config{Dir: t.TempDir(), Plugins: plugins(), Settings: map[string]string{
			"moldau.backup.enable": "true", "moldau.remote.url": tc.url, "moldau.backup.allow.unencrypted": tc.consent,
		}})
		if (err != nil) != tc.refused || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

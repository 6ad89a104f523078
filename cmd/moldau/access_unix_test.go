//go:build unix

package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// TestOtherAccountsGetNoAccess looks at all that a node, its backup and an export write. The data directory and the
// backup's folder exist already, and are open as release 0.3.0 left them.
func TestOtherAccountsGetNoAccess(t *testing.T) {
	slow.Test(t)
	root := t.TempDir()
	for _, dir := range []string{"data", "store", "store/backup"} {
		if err := errors.Join(os.Mkdir(filepath.Join(root, dir), 0o700), os.Chmod(filepath.Join(root, dir), 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	b, err := broker.New(broker.Config{Dir: root + "/data", Listen: "127.0.0.1:0", Settings: map[string]string{
		"moldau.remote.url": "file://" + root + "/store", "moldau.backup.enable": "true",
	}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- b.Run(ctx) }()
	stop := sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	defer stop()
	select {
	case <-b.Ready():
	case <-time.After(time.Minute):
		t.Fatal("the node did not start")
	}
	for _, command := range []string{"produce orders", "export orders --mode text --to " + root + "/export"} {
		if _, message, code := executeCommand(t, "tea\n", append(strings.Fields(command), "-b", b.Addr().String())...); code != 0 {
			t.Fatalf("%s: %s", command, message)
		}
	}
	stop() // The node takes a last restore point.

	files := map[string]int{}
	err = fs.WalkDir(os.DirFS(root), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." || name == "store" { // The user has made the store's directory.
			return err
		}
		info, err := e.Info()
		if err == nil && info.Mode()&0o077 != 0 {
			t.Errorf("%s has the mode %v", name, info.Mode())
		}
		top, _, _ := strings.Cut(name, "/")
		files[top]++
		return err
	})
	if err != nil || files["data"] < 5 || files["store"] < 3 || files["export"] < 3 {
		t.Errorf("found the files %v: %v", files, err)
	}
}

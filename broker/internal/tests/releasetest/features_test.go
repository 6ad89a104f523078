package releasetest

import (
	"bytes"
	"testing"

	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/plugin/s3"
)

var stops = []string{"stopped", "killed"}

func TestFeatures(t *testing.T) {
	slow.Test(t)
	forEachArchive(t, "features", stops, func(w *world, folder string) {
		n := w.unpackFeatures(folder)
		stop := w.start(n.cfg)
		n.expectStoredState()
		n.writeMore()
		if n.hasAll {
			n.extendMirror()
		}
		stop()
		w.start(n.cfg)
		n.expectStoredState()
		used, err := vfs.ReadFile(n.cfg.FS, n.cfg.Dir+"/.moldau_remote")
		w.must(err)
		w.expect("the note of the store", w.text(folder+"/data/.moldau_remote"), string(used))
		w.expectNoAlarm("corrupt-0", "topic=corrupt") // The release has left the batch that it gave up in its segment.
	})
}

func TestBackups(t *testing.T) {
	slow.Test(t)
	forEachArchive(t, "features", stops, func(w *world, folder string) {
		n := w.unpackFeatures(folder)
		for range 2 { // The second backup has objects of both releases.
			var out bytes.Buffer
			store, err := s3.Open(n.cfg.Settings["moldau.remote.url"], n.cfg.FS)
			w.must(err)
			w.must(restore.Verify(w.t.Context(), store, restore.Choice{}, &out), n.cfg.FS.RemoveAll(n.cfg.Dir))
			w.must(restore.Node(w.t.Context(), restore.Options{Node: n.cfg, Apply: true}, &out))
			stop := w.start(n.cfg)
			n.expectStoredState()
			n.writeMore()
			stop()
		}
		w.expectNoAlarm()
	})
}

package console

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/mirror"
)

func TestMirrorsPage(t *testing.T) {
	slow.Test(t)
	old, file := brokertest.Start(t, brokertest.Topic("orders", 2)), filepath.Join(t.TempDir(), "old.properties")
	openConsole(t, old).get("mirrors").expectText("Set moldau.mirror.sources")
	if err := os.WriteFile(file, []byte("bootstrap.servers="+old.Addr()), 0o600); err != nil {
		t.Fatal(err)
	}
	c := brokertest.Start(t, brokertest.With(mirror.Plugin()), brokertest.Config("moldau.mirror.sources=old:"+file))
	b := openConsole(t, c)
	b.get("mirrors").expectText("old not started", "No mirrors found.")

	cl, err := client.NewClient(time.Minute, kgo.SeedBrokers(c.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if _, err := cl.Mirror(t.Context(), mirrorstate.Command{Action: mirrorstate.Start, Source: "old", Choice: mirrorstate.Choice{Topics: "ord.*"}, Apply: true}); err != nil {
		t.Fatal(err)
	}
	await := func(text string) {
		for tries := 0; tries < 3000 && !strings.Contains(b.get("mirrors").Body.String(), text); tries++ {
			retry.Sleep(t.Context(), 20*time.Millisecond)
		}
	}
	await(">0s<")
	b.get("mirrors").expectText("old copying ord.*", "orders old copying 2 0")
	b.get("").expectText("Mirror of old: 1 read-only topic")
	old.Kill(1)
	await("unreachable")
	b.get("mirrors").expectText("old at risk", "orders old unreachable 2")
	b.get("").expectText("The mirror of old needs attention")
}

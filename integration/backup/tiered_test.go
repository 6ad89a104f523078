package backup

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/integration"
)

// TestTieredTopic reads records that are only in the store, through a new process that has nothing in its cache.
func TestTieredTopic(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	for name := range strings.SplitSeq(cmp.Or(*s3, "directory"), ",") {
		t.Run(name, func(t *testing.T) {
			store, p := stores[name](t), newPlayer(t, "", 1)
			serve := fmt.Sprintf("moldau serve --listen %s --data-dir data --set 'moldau.remote.url=%s' "+
				"--set log.retention.check.interval.ms=500 --set log.initial.task.delay.ms=0", p.addrs[0], store)
			node, wait := p.serve(p.dirs[0], serve)
			wait()
			p.run(0, fmt.Sprintf("moldau tool kafka-topics --bootstrap-server %[1]s --create --topic numbers --config segment.bytes=1048576 "+
				"--config remote.storage.enable=true --config local.retention.ms=1000; seq 300000 | moldau produce numbers -b %[1]s", p.addrs[0]), "")
			integration.WaitUntil(t, patience, "the first segment has left the disk", func() bool {
				segments, _ := filepath.Glob(filepath.Join(p.dirs[0], "data/numbers-0/*.log"))
				return len(segments) > 0 && filepath.Base(segments[0]) != "00000000000000000000.log"
			})
			node.Stop(t)
			_, wait = p.serve(p.dirs[0], serve)
			wait()
			p.run(0, "moldau tool kafka-console-consumer --bootstrap-server "+p.addrs[0]+
				" --topic numbers --from-beginning --max-messages 300000 --timeout-ms 60000 >read; seq 300000 | cmp - read", "")
		})
	}
}

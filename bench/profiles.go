package bench

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
)

// profilePeriod is short, so that a profile has little of the next step.
const profilePeriod = 2 * time.Second

// startProfiles writes CPU profiles of all nodes to files that begin with prefix, until stop is called. stop adds a
// profile of the heap. A node needs the length of a profile in advance, so there is a file for every period. "go tool
// pprof" adds up the files that it is given. A node that does not answer leaves no file.
func (c *cluster) startProfiles(ctx context.Context, prefix string, period time.Duration) (stop func()) {
	running, end := context.WithCancel(ctx)
	var all sync.WaitGroup
	for node, addr := range c.admins {
		all.Go(func() {
			url := "http://" + addr + "/debug/pprof/"
			for part := 0; running.Err() == nil; part++ {
				if download(ctx, fmt.Sprintf("%sprofile?seconds=%.0f", url, period.Seconds()), fmt.Sprintf("%s.node%d.cpu%03d", prefix, node, part)) != nil {
					_ = retry.Sleep(running, 100*time.Millisecond) // The loop's condition sees the error.
				}
			}
			_ = download(ctx, url+"heap?gc=1", fmt.Sprintf("%s.node%d.heap", prefix, node)) // The node may be stopped.
		})
	}
	return func() { end(); all.Wait() }
}

func download(ctx context.Context, url, path string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, body, 0o644)
}

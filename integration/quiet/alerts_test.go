package quiet

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/integration"
)

const prometheusAddr = "127.0.0.1:9090"

// The queries for the alerts that are active now, and for those that have been in a state since the start.
const (
	activeAlerts  = `ALERTS`
	firedAlerts   = `max_over_time(ALERTS{alertstate="firing"}[1d])`
	pendingAlerts = `max_over_time(ALERTS{alertstate="pending"}[1d])`
)

// prometheus is a Prometheus that scrapes the nodes and evaluates the shipped rules, unchanged and in real time. Each
// event has a new one, as if the events were a day apart. Otherwise a rule would add up the elections of several events.
type prometheus struct{ *integration.Program }

// startPrometheus returns when each node has been scraped, because a rule sees only the increase after that.
func (r *run) startPrometheus() *prometheus {
	var targets []string
	for _, h := range r.hosts {
		targets = append(targets, address(h, adminPort))
	}
	dir := r.t.TempDir()
	config := filepath.Join(dir, "prometheus.yml")
	must(r.t, os.WriteFile(config, fmt.Appendf(nil, `
global: {scrape_interval: 3s, evaluation_interval: 3s}
rule_files: [%q]
scrape_configs: [{job_name: moldau, static_configs: [{targets: ["%s"]}]}]
`, integration.RepoPath("deploy/monitoring/alerts.yml"), strings.Join(targets, `", "`)), 0o600))
	p := &prometheus{integration.StartProgram(r.t, func(string) {}, "prometheus", "--log.level=error",
		"--config.file="+config, "--storage.tsdb.path="+dir, "--web.listen-address="+prometheusAddr)}
	r.await("the first scrapes", func(ctx context.Context) error { return p.findUnscraped(ctx, len(targets)) })
	return p
}

// query returns the sorted values that a label has in the result of a query.
func (p *prometheus) query(ctx context.Context, query, label string) (values []string, err error) {
	target := "http://" + prometheusAddr + "/api/v1/query?query=" + url.QueryEscape(query)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var body struct {
		Data struct {
			Result []struct{ Metric map[string]string }
		}
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil || resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("prometheus answers %s with the status %d", query, resp.StatusCode)
	}
	for _, series := range body.Data.Result {
		values = append(values, series.Metric[label])
	}
	slices.Sort(values)
	return slices.Compact(values), nil
}

func (p *prometheus) findUnscraped(ctx context.Context, nodes int) error {
	up, err := p.query(ctx, "up == 1", "instance")
	if err == nil && len(up) < nodes {
		err = fmt.Errorf("prometheus has scraped only %v", up)
	}
	return err
}

func (r *run) alertNames(query string) []string {
	names, err := r.alerts.query(r.t.Context(), query, "alertname")
	must(r.t, err)
	return names
}

// checkAlerts checks that exactly the expected alerts have fired, and that all alerts end. An alert that is still
// pending counts, because it would fire later. It returns the alerts that have fired, and those that were only pending.
func (r *run) checkAlerts(expected []string) (fired, pending []string) {
	r.await("the end of all alerts", func(ctx context.Context) error {
		if fired = r.alertNames(firedAlerts); !slices.Equal(fired, expected) {
			r.t.Fatalf("the alerts %v have fired, want %v", fired, expected)
		}
		if active := r.alertNames(activeAlerts); len(active) > 0 {
			return fmt.Errorf("the alerts %v are pending or firing in a healthy cluster", active)
		}
		return r.alerts.findUnscraped(ctx, len(r.Nodes))
	})
	return fired, slices.DeleteFunc(r.alertNames(pendingAlerts), func(a string) bool { return slices.Contains(fired, a) })
}

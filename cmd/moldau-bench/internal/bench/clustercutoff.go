package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

// measureCutOff is like measureFreeze for a leader that keeps running while the network drops its packets.
func (b *clusterBench) measureCutOff(ctx context.Context) ([]kafkaComparisonRow, error) {
	cut := func(p *brokerProcess) error {
		host, _, _ := strings.Cut(p.addr, ":")
		_, err := runOnRouter(ctx, fmt.Sprintf("add rule ip bench cuts ip saddr %s counter drop; add rule ip bench cuts ip daddr %[1]s counter drop", host))
		return err
	}
	heal := func(p *brokerProcess) error {
		if err := p.checkCutOff(ctx); err != nil {
			return err
		}
		_, err := runOnRouter(ctx, "flush chain ip bench cuts")
		return err
	}
	return b.measureOutages(ctx, []failoverScenario{
		{name: "the leader is cut off", end: cut, resume: heal, limitMs: 3500},
		{name: "a leader that is the active controller is cut off", end: cut, resume: heal, controller: true, limitMs: 3500},
	})
}

// checkCutOff returns an error unless the node runs, the router has dropped packets in both directions,
// and a new connection gets neither an answer nor an error.
func (p *brokerProcess) checkCutOff(ctx context.Context) error {
	if !p.isRunning() {
		return fmt.Errorf("%s ended while it was cut off%s", p.name, p.logTail())
	}
	rules, err := runOnRouter(ctx, "list chain ip bench cuts")
	if err != nil {
		return err
	}
	if strings.Count(rules, "counter packets") != 2 || strings.Contains(rules, "counter packets 0 ") {
		return fmt.Errorf("the router has not dropped packets both from and to %s:\n%s", p.name, rules)
	}
	conn, err := (&net.Dialer{Timeout: 200 * time.Millisecond}).DialContext(ctx, "tcp", p.addr)
	if err == nil {
		return errors.Join(fmt.Errorf("%s accepts connections although it is cut off", p.name), conn.Close())
	}
	if e, ok := errors.AsType[net.Error](err); !ok || !e.Timeout() {
		return fmt.Errorf("the cut of %s is not silent: %w", p.name, err)
	}
	return nil
}

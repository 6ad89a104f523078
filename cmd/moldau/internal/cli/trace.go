package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/explain"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/internal/units"
)

func traceCommand(a *app) *cobra.Command {
	var clientID string
	var duration time.Duration
	c := &cobra.Command{
		Use:   "trace --client ID",
		Short: "Follow the requests of one client id, and the brokers' answers",
		Long: "Print each request that a client id sends to any broker from now on, when the broker has answered it.\n" +
			"A line has the topic or group, the error and its reason, but never the contents of records.",
		Args: requireArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if clientID == "" {
				return usageErrorf("--client is required; `moldau clients` lists the client ids")
			} else if duration < 0 {
				return usageErrorf("--for %v: the time must not be negative", duration)
			}
			return a.trace(cmd, clientID, duration)
		},
	}
	c.Flags().StringVar(&clientID, "client", "", "the client.`id` to follow")
	c.Flags().DurationVar(&duration, "for", 0, "end after this `time`; default: run until Ctrl-C")
	addFormatChoices(c, &a.format, "`table`, or json for one object on each line", "table", "json")
	return c
}

func (a *app) trace(cmd *cobra.Command, clientID string, duration time.Duration) error {
	cl, err := a.newClient(cmd.Context())
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, stop := context.WithCancel(cmd.Context())
	defer stop()
	if duration > 0 {
		defer time.AfterFunc(duration, stop).Stop()
	}
	var writeErr error
	notes := cmd.ErrOrStderr()
	err = cl.Trace(ctx, clientID, func(u client.TraceUpdate) {
		switch {
		case u.Err != nil:
			fmt.Fprintf(notes, "warning: the requests to broker %d are missing until it answers again: %v\n", u.Broker, u.Err)
		case u.HasStarted:
			fmt.Fprintf(notes, "tracing client %q on broker %d\n", clientID, u.Broker)
		case u.Missed > 0:
			fmt.Fprintf(notes, "warning: %s of broker %d came too fast to be shown\n", units.Count(u.Missed, "line"), u.Broker)
		}
		for _, e := range u.Events {
			if writeErr = cmp.Or(writeErr, a.printTracedEvent(cmd, e)); writeErr != nil {
				stop()
			}
		}
	})
	return cmp.Or(writeErr, a.addErrorHint(err))
}

func (a *app) printTracedEvent(cmd *cobra.Command, e activity.Event) error {
	if a.format == "json" {
		text, err := json.Marshal(e)
		if err != nil {
			return err
		}
		return writeJSONLine(cmd.OutOrStdout(), text)
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s  %s  node %d  %4d ms  %s\n",
		e.Last.Local().Format("15:04:05.000"), explain.Escape(e.Host), e.Node, e.TookMs, explain.Describe(e))
	return err
}

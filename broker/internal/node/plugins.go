package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// CheckPlugins returns an error if a plug-in is listed twice, or if a setting asks for a service whose plug-in is absent.
func (o *Options) CheckPlugins() error {
	var names []string
	for _, p := range o.Plugins {
		if slices.Contains(names, p.Name) {
			return fmt.Errorf("the plug-in %s is listed twice", p.Name)
		}
		names = append(names, p.Name)
	}
	if err := admin.CheckServiceNames(names); err != nil || !o.Settings.Roles.Broker {
		return err
	}
	values := o.Settings.Values
	_, hasConsoleMode := o.Settings.Static[config.ConsoleMode] // Its default applies only to programs with a console.
	for _, need := range []struct {
		setting, plugin string
		applies         bool
	}{
		{config.RegistryListener, "registry", values(config.RegistryListener) != ""},
		{config.MirrorSources, "mirror", len(config.SplitList(values(config.MirrorSources))) > 0},
		{config.TablesURL, "tables", values(config.TablesURL) != ""},
		{config.TablesURL, "registry", values(config.TablesURL) != "" && values(config.TablesRegistry) == ""},
		{config.Balancer, "balancer", values(config.Balancer) != "off"},
		{config.ConsoleMode, "console", hasConsoleMode && values(config.ConsoleMode) != "off"},
	} {
		if need.applies && !slices.Contains(names, need.plugin) {
			return host.MissingError("the setting "+need.setting, need.plugin)
		}
	}
	return nil
}

// pluginFeatures returns the features with which this broker registers for its plug-ins. They tell the other nodes which
// topics to protect, and whether each broker can serve a new mirror or table.
func (o *Options) pluginFeatures() []string {
	values := o.Settings.Values
	var features []string
	sources, _ := config.ParseMirrorSources(values(config.MirrorSources)) // The settings were checked.
	for _, source := range sources {
		features = append(features, controller.FeatureMirrors+":"+source.Name)
	}
	if values(config.RegistryListener) != "" {
		features = append(features, api.FeatureSchemasTopic+values(config.RegistryTopic))
	}
	if values(config.TablesURL) != "" {
		features = append(features, api.FeatureTables)
	}
	return features
}

// service is the service of a plug-in that is on.
type service struct {
	host.Service

	name       string
	hasStarted atomic.Bool
}

// services holds the services of a broker. Only the goroutine of Run may call its steps.
type services struct {
	node *Node
	all  []*service // Not changed once the broker has replicas.

	requests serviceRequests
	// files counts the temporary files so far, and fileBytes the space of the open ones.
	files, fileBytes atomic.Int64
}

// create asks each plug-in for its service. It starts nothing.
func (ss *services) create(context.Context) error {
	n := ss.node
	for _, p := range n.Plugins {
		if p.NewService == nil {
			continue
		}
		s, err := p.NewService(host.Node{
			ID: n.Settings.NodeID, Settings: n.Settings.Values, Logger: n.Logger, Metrics: n.Metrics, ClockLead: n.Clock.Lead, Host: pluginHost{n, p.Name},
		})
		if err != nil {
			return err
		}
		if s != nil {
			ss.all = append(ss.all, &service{Service: s, name: p.Name})
		}
	}
	return nil
}

// findService returns the first service that implements T, or nil twice.
func findService[T host.Service](ss *services) (found T, _ *service) {
	for _, s := range ss.all {
		if t, ok := s.Service.(T); ok {
			return t, s
		}
	}
	return found, nil
}

// step returns the step of the services that Produce requests depend on, or that of all others.
func (ss *services) step(forProduce bool) step {
	var started []*service
	stop := func() {
		for _, s := range slices.Backward(started) {
			s.Stop()
		}
	}
	start := func(context.Context) error {
		for _, s := range ss.all {
			if _, isRegistry := s.Service.(host.SchemaRegistry); isRegistry != forProduce {
				continue
			}
			if err := s.Start(); err != nil {
				stop()
				return err
			}
			s.hasStarted.Store(true)
			started = append(started, s)
		}
		return nil
	}
	return step{start, stop, true}
}

// serveWebPages lets the admin listener serve the metrics and the pages of the services.
func (ss *services) serveWebPages(context.Context) error {
	var pages []admin.Service
	for _, s := range ss.all {
		if web, ok := s.Service.(host.WebPages); ok {
			pages = append(pages, admin.Service{Name: s.name, Handler: web.Pages()})
			if base := ss.node.admin.url; base != "" {
				ss.node.urls.Store(s.name, base+"/"+s.name)
			}
		}
	}
	ss.node.admin.serveAll(ss.node.CACertificate(), pages)
	return nil
}

// schemaIDChecker returns the function for replica.Options.CheckSchemaID, or nil without a registry.
func (ss *services) schemaIDChecker() func(context.Context, schemaid.Use) (bool, error) {
	registry, s := findService[host.SchemaRegistry](ss)
	if s == nil {
		return nil
	}
	return func(ctx context.Context, use schemaid.Use) (bool, error) {
		if !s.hasStarted.Load() {
			return false, errors.New("the node is starting")
		}
		return registry.CheckSchemaID(ctx, use)
	}
}

// tablesHandler returns the function for api.HandlerEnv.Tables, or nil if tables are off.
func (ss *services) tablesHandler() api.ServeTables {
	tables, s := findService[host.Tables](ss)
	if s == nil {
		return nil
	}
	return func(
		ctx context.Context, q tablestate.Request, principal string, may func(kmsg.ACLOperation, string) bool,
	) tablestate.Reply {
		if !s.hasStarted.Load() {
			return tablestate.Reply{Error: "the broker is starting", IsTemporary: true}
		}
		return tables.Serve(ctx, q, principal, may)
	}
}

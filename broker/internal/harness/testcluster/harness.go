package testcluster

import (
	"slices"

	"github.com/moldau-broker/moldau/broker"
	brokernode "github.com/moldau-broker/moldau/broker/internal/node"
)

// Hooks control a node for a test. A *Hooks is a broker.Plugin.
type Hooks = brokernode.Harness

// Harness returns the hooks of a configuration, for the caller to change. Copies of cfg keep the hooks that they have.
func Harness(cfg *broker.Config) *Hooks {
	_, hooks := brokernode.SplitPlugins(cfg.Plugins)
	isHooks := func(p broker.Plugin) bool { _, ok := p.(*Hooks); return ok }
	cfg.Plugins = append(slices.DeleteFunc(slices.Clone(cfg.Plugins), isHooks), &hooks)
	return &hooks
}

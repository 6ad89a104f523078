package console

import (
	"context"
	"fmt"

	g "maragu.dev/gomponents"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

// loadDisks returns the log directories of the brokers that tell them to this user.
func (v *userRequest) loadDisks() (dirs []client.LogDir) {
	ctx, cancel := context.WithTimeout(v.ctx, v.kafka.Timeout)
	defer cancel()
	for _, d := range v.kafka.LogDirs(ctx, v.brokers.answering) {
		if d.State != "unknown" {
			dirs = append(dirs, d)
		}
	}
	return dirs
}

func renderDisksSection(dirs []client.LogDir) g.Node {
	if len(dirs) == 0 {
		return nil
	}
	t := ui.NewTable("Disks", "", "Node", "Directory", "State", "Replicas", "Used", "Free", "Full in")
	for _, d := range dirs {
		var used, free any
		if d.UsedPercent() >= 0 {
			used, free = ui.FormattedNumber(fmt.Sprintf("%d %%", d.UsedPercent())), ui.FormatBytes(d.FreeBytes)
		}
		tone := map[string]ui.StatusColor{"online": ui.Good, "cordoned": ui.Neutral, "full": ui.Bad, "offline": ui.Bad}[d.State]
		t.AddRow(fmt.Sprintf("Node %d", d.Broker), d.Path, ui.Badge(tone, d.State), d.Replicas, used, free, d.FormatUntilFull())
	}
	return ui.Section("Disks", t)
}

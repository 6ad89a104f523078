package console

import (
	"fmt"

	g "maragu.dev/gomponents"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

// renderMovesSection shows the partitions that move, whoever has started them. It returns nil if none does.
func renderMovesSection(moves []client.MoveProgress) g.Node {
	if len(moves) == 0 {
		return nil
	}
	t := ui.NewTable("Moves", "", "Topic", "Partition", "From", "To", "Copied", "Of", "Percent")
	var copied, all int64
	for _, m := range moves {
		copied, all = copied+m.Copied, all+m.Bytes
		t.AddRow(ui.Link(m.Topic, topicURL(m.Topic)+"/partitions"), m.Partition, fmt.Sprint(m.From()), fmt.Sprint(m.To()),
			ui.FormatBytes(m.Copied), ui.FormatBytes(m.Bytes), ui.InlineBarChart(100*m.Copied/max(m.Bytes, 1), 100))
	}
	return ui.Section("Moves", t, ui.MutedText(fmt.Sprintf("%s, %s of %s", ui.FormatCountWithNoun(len(moves), "partition"), ui.FormatBytes(copied), ui.FormatBytes(all))))
}

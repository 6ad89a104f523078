package console

import (
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	g "maragu.dev/gomponents"

	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

func transactionsPage(v *userRequest) (ui.Page, error) {
	openStates := []string{"Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"}
	var wantedStates []string
	if v.formValue("state") == "open" {
		wantedStates = openStates
	}
	listed, err := v.kafka.ListTransactions(v.ctx, nil, wantedStates)
	isComplete := v.hasAllCoordinators("__transaction_state", "transactions") && err == nil
	if err := v.convertPartialFailureToWarning("Some transactions", err); err != nil {
		return ui.Page{}, err
	}
	all := filterAndSortByName(v, listed.TransactionalIDs(), func(id string) string { return id })
	shown, pageLinks := paginate(v, all)
	var described kadm.DescribedTransactions
	if len(shown) > 0 { // Without ids, kadm describes all transactions.
		described, err = v.kafka.DescribeTransactions(v.ctx, shown...)
		v.warnIfLoadFailed("Some transactions", err)
	}
	table := ui.NewTable("Transactions", describeEmptyList("transactional ids", isComplete), "Transactional id", "State", "Open for", "Timeout", "Topics", "Producer id", "Epoch")
	for _, t := range described.Sorted() {
		if t.Err != nil {
			table.AddRow(t.TxnID, renderStateBadge(listed[t.TxnID].State), nil, nil, nil, nil, nil)
			continue
		}
		var age string
		if slices.Contains(openStates, t.State) && t.StartTimestamp >= 0 {
			age = units.FormatDurationMs(time.Since(time.UnixMilli(t.StartTimestamp)).Round(time.Second).Milliseconds())
		}
		table.AddRow(t.TxnID, renderStateBadge(t.State), age, units.FormatDurationMs(int64(t.TimeoutMillis)),
			abbreviateNameList(slices.Sorted(slices.Values(t.Topics.Topics()))), ui.FormattedNumber(strconv.FormatInt(t.ProducerID, 10)), int(t.ProducerEpoch))
	}
	return ui.Page{Title: "Transactions", Badges: renderCountBadge(len(all)), Content: g.Group{
		v.renderSearchBar("Transactional id", ui.Select("State", "state", v.formValue("state"), "all", "open")), ui.AutoRefreshRegion(table, pageLinks),
	}}, nil
}

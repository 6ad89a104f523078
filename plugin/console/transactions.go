package console

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	g "maragu.dev/gomponents"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/console/internal/ui"
)

const (
	transactionsURL = ui.Root + "transactions"
	// maxSearchedTransactions limits the open transactions whose partitions a page loads.
	maxSearchedTransactions = 1000
	// blockingAge is how long a transaction must be open before a group's page names it. Most end much sooner.
	blockingAge = 10 * time.Second
)

var openStates = []string{"Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"}

func partitionsOfTransaction(t kadm.DescribedTransaction) (partitions []client.TopicPartition) {
	t.Topics.Each(func(topic string, p int32) {
		partitions = append(partitions, client.TopicPartition{Topic: topic, Partition: p})
	})
	return partitions
}

// describeOpenTransactions describes those of the listed transactions that are open, because only those have partitions.
func (v *userRequest) describeOpenTransactions(listed kadm.ListedTransactions) kadm.DescribedTransactions {
	ids := slices.DeleteFunc(listed.TransactionalIDs(), func(id string) bool { return !slices.Contains(openStates, listed[id].State) })
	if len(ids) == 0 { // Without ids, kadm describes all transactions.
		return nil
	}
	if len(ids) > maxSearchedTransactions {
		ids = ids[:maxSearchedTransactions]
		v.notices = append(v.notices, ui.NoticeBox(ui.Warning, "Only the partitions of "+ui.FormatCountWithNoun(len(ids), "open transaction")+" were checked."))
	}
	described, err := v.kafka.DescribeTransactions(v.ctx, ids...)
	v.warnIfLoadFailed("Some transactions", err)
	return described
}

// warnOfBlockingTransactions names the transactions that have been open for long in partitions which a group reads.
func (v *userRequest) warnOfBlockingTransactions(gr *group, assigned int64ByPartition) {
	if lag := gr.totalLag(""); lag != nil && *lag == 0 && gr.countUncommitted("") == 0 {
		return
	}
	listed, _ := v.kafka.ListTransactions(v.ctx, nil, openStates) // The page already names the brokers that do not answer.
	const maxNotices = 3
	shown := 0
	for _, t := range v.describeOpenTransactions(listed).Sorted() {
		read := slices.DeleteFunc(partitionsOfTransaction(t), func(p client.TopicPartition) bool {
			return gr.offsets.getOrNil(p) == nil && assigned.getOrNil(p) == nil
		})
		if t.StartTimestamp >= 0 && time.Since(time.UnixMilli(t.StartTimestamp)) >= blockingAge && len(read) > 0 && shown < maxNotices {
			shown++
			v.notices = append(v.notices, ui.NoticeBox(ui.Warning,
				"Consumers with isolation.level=read_committed wait in "+formatPartitions(read)+" for the open transaction ",
				ui.Link(t.TxnID, setQueryParams(transactionsURL, "search", t.TxnID))))
		}
	}
}

func transactionsPage(v *userRequest) (ui.Page, error) {
	var wantedStates []string
	if v.formValue("state") == "open" {
		wantedStates = openStates
	}
	listed, err := v.kafka.ListTransactions(v.ctx, nil, wantedStates)
	isComplete := v.hasAllCoordinators("__transaction_state", "transactions") && err == nil
	if err := v.convertPartialFailureToWarning("Some transactions", err); err != nil {
		return ui.Page{}, err
	}
	var open kadm.DescribedTransactions
	if v.formValue("search") != "" {
		open = v.describeOpenTransactions(listed)
	}
	all := filterAndSortByName(v, listed.TransactionalIDs(), func(id string) string { return id + "\n" + strings.Join(open[id].Topics.Topics(), "\n") })
	shown, pageLinks := paginate(v, all)
	var described kadm.DescribedTransactions
	if len(shown) > 0 { // Without ids, kadm describes all transactions.
		described, err = v.kafka.DescribeTransactions(v.ctx, shown...)
		v.warnIfLoadFailed("Some transactions", err)
	}
	table := ui.NewTable("Transactions", describeEmptyList("transactional ids", isComplete), "Transactional id", "State", "Open for", "Timeout", "Partitions", "Producer id", "Epoch")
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
			formatPartitions(partitionsOfTransaction(t)), ui.FormattedNumber(strconv.FormatInt(t.ProducerID, 10)), int(t.ProducerEpoch))
	}
	return ui.Page{Title: "Transactions", Badges: renderCountBadge(len(all)), Content: g.Group{
		v.renderSearchBar("Transactional id or topic", ui.Select("State", "state", v.formValue("state"), "all", "open")), ui.AutoRefreshRegion(table, pageLinks),
	}}, nil
}

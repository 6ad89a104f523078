package mirror

import (
	"fmt"
	"testing"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozenJSON[plan.Spec](t, "mirror-spec", 1)
	formattest.CheckFrozenJSON[plan.Topic](t, "mirror-topic", 2)
	formattest.CheckFrozenJSON[plan.Group](t, "mirror-group", 2, "source", "commit_ms", "may_be_trial", "is_unproven", "given_up_ms", "lowered")
	formattest.CheckFrozenJSON[[]client.ACL](t, "mirror-acls", 1)
	formattest.CheckFrozenJSON[[]plan.FailoverWarning](t, "mirror-doubts", 1)
	formattest.CheckFrozenJSON[[]string](t, "mirror-own-ids", 1)
	formattest.CheckFrozen(t, "mirror-keys", 3, fmt.Appendln(nil, specKind, topicKind, groupKind, warningsKind, aclsKind, adoptedKind, ownIDsKind, lossMarkKind, shareCopiesKind), nil)
}

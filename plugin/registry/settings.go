package registry

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
)

// readSetting answers a request for a config or a mode. Every client may read those of the whole registry and
// of contexts, because they apply to its subjects.
func (q *request) readSetting(read reading) (any, error) {
	if _, name := state.Split(q.subject()); name != "" {
		if err := q.require(kmsg.ACLOperationDescribe, q.subject()); err != nil {
			return nil, err
		}
	}
	return q.readNewest(read)
}

func (q *request) changeSetting(decide func(*state.Image) (any, []record.Record, error)) (any, error) {
	if err := q.require(kmsg.ACLOperationAlterConfigs, q.subject()); err != nil {
		return nil, err
	}
	return q.change(func(im *state.Image) (any, []record.Record, error) {
		answer, records, err := decide(im)
		if err == nil {
			err = q.charge(im, records)
		}
		return answer, records, err
	})
}

// inherits reports whether the answer may come from a wider scope. It may for the context of the path's prefix,
// because a client with that prefix takes the context for the whole registry.
func (q *request) inherits() bool { return q.flag("defaultToGlobal") || len(q.args) == 0 }

func getConfig(q *request) (any, error) {
	return q.readSetting(func(im *state.Image) (any, error) {
		if q.inherits() {
			return im.Config(q.subject()), nil
		}
		return im.OwnConfig(q.subject())
	})
}

func setConfig(q *request) (any, error) {
	type configChange struct {
		record.Config

		Alias         *string `json:"alias,omitempty"` // An empty one removes the alias.
		Compatibility string  `json:"compatibility,omitempty"`
	}
	var body configChange
	if err := q.decode(&body); err != nil {
		return nil, err
	}
	if body.Level = cmp.Or(body.Compatibility, body.Level); body.Alias != nil {
		body.Config.Alias = *body.Alias
	}
	return q.changeSetting(func(im *state.Image) (any, []record.Record, error) {
		change, records, err := im.SetConfig(q.subject(), body.Config, body.Alias != nil && *body.Alias == "")
		echo := configChange{change, body.Alias, change.Level}
		echo.Level = ""
		return echo, records, err
	})
}

func deleteConfig(q *request) (any, error) {
	return q.changeSetting(func(im *state.Image) (any, []record.Record, error) { return im.DeleteConfig(q.subject()) })
}

func getMode(q *request) (any, error) {
	return q.readSetting(func(im *state.Image) (any, error) {
		if q.inherits() {
			return record.Mode{Mode: im.Mode(q.subject())}, nil
		}
		mode, err := im.OwnMode(q.subject())
		return record.Mode{Mode: mode}, err
	})
}

func setMode(q *request) (any, error) {
	var body record.Mode
	if err := q.decode(&body); err != nil {
		return nil, err
	}
	if body = (record.Mode{Mode: strings.ToUpper(body.Mode)}); body.Mode == state.Import {
		// An import chooses ids, which all subjects share.
		if err := q.require(kmsg.ACLOperationAlterConfigs, ""); err != nil {
			return nil, err
		}
	}
	return q.changeSetting(func(im *state.Image) (any, []record.Record, error) {
		records, err := im.SetMode(q.subject(), body.Mode, q.flag("force"))
		return body, records, err
	})
}

func deleteMode(q *request) (any, error) {
	return q.changeSetting(func(im *state.Image) (any, []record.Record, error) {
		old, records, err := im.DeleteMode(q.subject())
		return record.Mode{Mode: old}, records, err
	})
}

func listContexts(q *request) (any, error) {
	return q.readNewest(func(im *state.Image) (any, error) {
		contexts := slices.DeleteFunc(im.Contexts(), func(context string) bool {
			scope := state.Qualify(context, "")
			return context != state.DefaultContext && !q.may(kmsg.ACLOperationDescribe, scope, false) &&
				state.First(q.visible(im.WithPrefix(scope, state.LiveAndDeleted))) == nil
		})
		return page(q, slices.Values(contexts)), nil
	})
}

func deleteContext(q *request) (any, error) {
	if err := q.require(kmsg.ACLOperationAlterConfigs, ""); err != nil {
		return nil, err
	}
	return q.change(func(im *state.Image) (any, []record.Record, error) {
		records, err := im.DeleteContext(contextName(q.args[0]))
		return noContent{}, records, err
	})
}

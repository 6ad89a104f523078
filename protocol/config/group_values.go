package config

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Group settings are related to broker settings by their names. For example, share.session.timeout.ms
// has its default in group.share.session.timeout.ms, and its bounds in
// group.share.min.session.timeout.ms and group.share.max.session.timeout.ms.

// The names of the group setting that selects the streams assignor, and of the matching broker
// setting. This pair is an exception: for all other group settings, the matching broker setting has
// the same name with the prefix "group.".
const (
	streamsAssignor  = "streams.assignor.name"
	streamsAssignors = "group.streams.assignors"
)

// GroupSynonyms lists the values of a group setting, highest precedence first, as DescribeConfigs
// returns them.
func (l LayeredSettings) GroupSynonyms(d *SettingDefinition) []ValueWithSource {
	var out []ValueWithSource
	if v, ok := l.Group[d.Name]; ok {
		out = append(out, ValueWithSource{Name: d.Name, Value: v, Source: SourceGroup})
	}
	brokerSetting := "group." + d.Name
	if d.Name == streamsAssignor {
		brokerSetting = streamsAssignors
	}
	if _, ok := LookupBrokerSetting(brokerSetting); ok {
		return append(out, l.BrokerSynonyms(brokerSetting)...)
	}
	return append(out, ValueWithSource{Name: d.Name, Value: d.Default, Source: SourceDefault})
}

// GroupSettingGetter returns a function that looks up the effective value of a group setting by name.
// The function clamps a dynamically set integer to the broker's current minimum and maximum, because
// these limits may have changed after the value was set.
func (l LayeredSettings) GroupSettingGetter() SettingValueGetter {
	return func(name string) string {
		d, ok := LookupGroupSetting(name)
		if !ok {
			panic("BUG: no group setting " + name)
		}
		first := l.GroupSynonyms(d)[0]
		if first.Source == SourceDefault || first.Source == SourceStatic {
			return first.Value
		}
		value, err := d.NormalizeValue(first.Value)
		if err != nil {
			return d.Default // The controller that stored the value had different validation rules.
		}
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && d.Type == Int {
			least, most := l.groupSettingBounds(name)
			return strconv.FormatInt(min(max(n, least), most), 10)
		}
		return value
	}
}

// DynamicGroupSettings returns the effective values of the group settings that were set dynamically, or
// nil if there are none. This includes settings of the group itself, and dynamic broker settings that
// have the same name with the prefix "group.".
func (l LayeredSettings) DynamicGroupSettings() (values map[string]string) {
	add := func(name string) {
		if _, ok := LookupGroupSetting(name); !ok {
			return
		}
		if values == nil {
			values = make(map[string]string)
		}
		values[name] = l.GroupSettingGetter()(name)
	}
	for name := range l.Group {
		add(name)
	}
	for _, layer := range []map[string]string{l.Broker, l.ClusterDefault} {
		for brokerSetting := range layer {
			if name, ok := strings.CutPrefix(brokerSetting, "group."); ok {
				add(name)
			}
		}
	}
	return values
}

// groupSettingBounds returns the range that the broker allows for a numeric group setting.
func (l LayeredSettings) groupSettingBounds(name string) (least, most int64) {
	groupType, quantity, _ := strings.Cut(name, ".")
	bound := func(side string, unbounded int64) int64 {
		name := "group." + groupType + side + strings.TrimPrefix(quantity, "num.")
		if _, ok := LookupBrokerSetting(name); !ok {
			return unbounded
		}
		return l.BrokerSettingGetter().Int(name)
	}
	return bound(".min.", math.MinInt64), bound(".max.", math.MaxInt64)
}

// ValidateGroupSettings validates the settings in l.Group. Integer values must also be within the
// minimum and maximum that the broker's settings define. The error messages match Kafka's.
func (l LayeredSettings) ValidateGroupSettings() error {
	for _, name := range sortedKeys(l.Group) {
		if err := l.validateGroupSetting(name, l.Group[name]); err != nil {
			return err
		}
	}
	values := l.GroupSettingGetter()
	for _, groupType := range []string{"consumer", "share", "streams"} {
		session, heartbeat := groupType+".session.timeout.ms", groupType+".heartbeat.interval.ms"
		if (l.Group[session] != "" || l.Group[heartbeat] != "") && values.Int(session) <= values.Int(heartbeat) {
			return fmt.Errorf("%s must be greater than %s", session, heartbeat)
		}
	}
	return nil
}

//nolint:staticcheck // Kafka's words.
func (l LayeredSettings) validateGroupSetting(name, given string) error {
	d, ok := LookupGroupSetting(name)
	if !ok {
		return fmt.Errorf("Unknown group config name: %s", name)
	}
	value, err := d.NormalizeValue(given)
	switch assignors := SplitList(l.BrokerSettingGetter()(streamsAssignors)); {
	case err != nil:
		return err
	case d.Type == Int:
		return l.checkGroupSettingBounds(name, value)
	case d.Type == List && len(SplitList(value)) != len(SplitList(given)):
		return fmt.Errorf("%s must not contain duplicate tag keys.", name) //nolint:revive,staticcheck // Kafka's words.
	case name == streamsAssignor && !slices.Contains(assignors, value):
		return fmt.Errorf("%s '%s' is not a registered task assignor. Registered assignors are: [%s].", name, value, strings.Join(assignors, ", ")) //nolint:revive,staticcheck // Kafka's words.
	case name == DeadLetterTopic && strings.HasPrefix(value, "__"):
		return fmt.Errorf("%s: DLQ topic name must not start with '__'", name)
	}
	return nil
}

func (l LayeredSettings) checkGroupSettingBounds(name, value string) error {
	n, err := strconv.ParseInt(value, 10, 64)
	switch least, most := l.groupSettingBounds(name); {
	case err != nil || least <= n && n <= most:
		return err
	case least == math.MinInt64:
		return fmt.Errorf("%s must be less than or equal to %d", name, most)
	case most == math.MaxInt64:
		return fmt.Errorf("%s must be greater than or equal to %d", name, least)
	default:
		return fmt.Errorf("%s must be in the range %d to %d inclusive.", name, least, most) //nolint:revive,staticcheck // Kafka's words.
	}
}

func validateAutoOffsetReset(value string) string {
	if _, err := ParseOffsetResetDuration(value); err == nil || value == "earliest" || value == "latest" {
		return ""
	}
	return "Invalid value `" + value + "` for configuration share.auto.offset.reset. " +
		"The value must be either 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'."
}

var offsetResetDurationPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^by_duration:(?i)\+?P(?:([-+]?\d+)D)?(?:T(?:([-+]?\d+)H)?(?:([-+]?\d+)M)?(?:([-+]?\d+(?:[.,]\d{0,9})?)S)?)?$`)
})

// ParseOffsetResetDuration returns the duration in a value of share.auto.offset.reset that has the
// form by_duration:PnDTnHnMn.nS (ISO 8601). The result is capped at the maximum Duration.
func ParseOffsetResetDuration(value string) (time.Duration, error) {
	parts := offsetResetDurationPattern().FindStringSubmatch(value)
	if parts == nil || strings.ContainsAny(value[len(value)-1:], "PpTt") {
		return 0, errors.New("the value does not have the form by_duration:PnDTnHnMn.nS")
	}
	var nanoseconds float64
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		if n, err := strconv.ParseFloat(strings.Replace(parts[i+1], ",", ".", 1), 64); err == nil {
			nanoseconds += n * float64(unit)
		}
	}
	switch {
	case nanoseconds >= math.MaxInt64:
		return math.MaxInt64, nil
	case nanoseconds >= 0:
		return time.Duration(math.Round(nanoseconds)), nil
	}
	return 0, errors.New("the duration is negative")
}

package config

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ValueSource says where a setting's value was set. Its values match the source codes of
// DescribeConfigs.
type ValueSource int8

// The sources of setting values. SourceDefault has the lowest precedence.
const (
	SourceTopic          ValueSource = 1
	SourceBroker         ValueSource = 2 // Dynamic per-broker setting.
	SourceClusterDefault ValueSource = 3 // Dynamic cluster-wide default.
	SourceStatic         ValueSource = 4 // server.properties, flags, environment.
	SourceDefault        ValueSource = 5
	SourceClientMetrics  ValueSource = 7
	SourceGroup          ValueSource = 8
)

// LayeredSettings holds the configured settings, with one map per source. A nil map means no settings.
// The maps must not be modified.
type LayeredSettings struct {
	Topic          map[string]string // Overrides for one topic.
	Group          map[string]string // Overrides for one group.
	Broker         map[string]string // Dynamic settings of this broker.
	ClusterDefault map[string]string // Dynamic cluster-wide defaults.
	Static         map[string]string // Settings from the broker's configuration file.
	Defaults       map[string]string // Defaults of broker settings that depend on the cluster.
}

// ValueWithSource holds a setting's value and where that value was configured.
type ValueWithSource struct {
	Name   string // Name of the setting or of one of its synonyms.
	Value  string
	Source ValueSource
}

// BrokerSynonyms lists the values of a broker setting, highest precedence first, as DescribeConfigs
// returns them. The list includes equivalent settings, such as log.retention.hours for
// log.retention.ms. It starts at the first value of the named setting itself; values of equivalent
// settings that come before that value are left out.
func (l LayeredSettings) BrokerSynonyms(name string) []ValueWithSource {
	all := l.appendBrokerValues(nil, brokerSynonymNames(name)...)
	for i, e := range all {
		if e.Name == name {
			return all[i:]
		}
	}
	return nil
}

// TopicSynonyms lists the values of a topic setting, highest precedence first, as
// DescribeConfigs returns them: the topic's override, then the values of the broker setting
// that provides the default.
func (l LayeredSettings) TopicSynonyms(d *SettingDefinition) []ValueWithSource {
	var out []ValueWithSource
	if v, ok := l.Topic[d.Name]; ok {
		out = append(out, ValueWithSource{Name: d.Name, Value: v, Source: SourceTopic})
	}
	if len(d.Synonyms) > 0 {
		out = append(out, l.BrokerSynonyms(d.Synonyms[0].Name)...)
	}
	return out
}

// appendBrokerValues appends the values that the broker settings with these names have, highest precedence first.
func (l LayeredSettings) appendBrokerValues(out []ValueWithSource, names ...string) []ValueWithSource {
	add := func(layer map[string]string, source ValueSource) {
		for _, name := range names {
			if v, ok := layer[name]; ok && (source == SourceStatic || isUsableDynamicValue(name, v)) {
				out = append(out, ValueWithSource{Name: name, Value: v, Source: source})
			}
		}
	}
	add(l.Broker, SourceBroker)
	add(l.ClusterDefault, SourceClusterDefault)
	add(l.Static, SourceStatic)
	for _, name := range names {
		if d, ok := LookupBrokerSetting(name); ok && !d.NoDefault && d.Name == name {
			out = append(out, ValueWithSource{Name: name, Value: cmp.Or(l.Defaults[name], d.Default), Source: SourceDefault})
		}
	}
	return out
}

// firstBrokerValue returns the first result of appendBrokerValues. It rarely allocates, because a start reads hundreds of settings.
func (l LayeredSettings) firstBrokerValue(names ...string) (_ ValueWithSource, ok bool) {
	values := l.appendBrokerValues(make([]ValueWithSource, 0, 4), names...)
	if len(values) == 0 {
		return ValueWithSource{}, false
	}
	return values[0], true
}

// isUsableDynamicValue reports whether a broker setting of the metadata log counts. Kafka's controller
// can store invalid values and read-only settings. Kafka's brokers skip them, so Moldau must not,
// for example, delete records because of such a log.retention.hours.
func isUsableDynamicValue(name, value string) bool {
	d, ok := LookupBrokerSetting(name)
	if !ok {
		return true
	}
	_, err := d.NormalizeValue(value)
	return err == nil && d.Update != ReadOnly
}

// EffectiveTopicValue returns the effective value of a topic setting. A value inherited from a broker
// setting is converted to the topic setting's unit.
func (l LayeredSettings) EffectiveTopicValue(d *SettingDefinition) string {
	if v, ok := l.Topic[d.Name]; ok {
		return v
	}
	names := make([]string, 0, 4)
	for _, syn := range d.Synonyms {
		names = append(names, syn.Name)
	}
	first, ok := l.firstBrokerValue(names...)
	if !ok {
		return d.Default
	}
	for _, syn := range d.Synonyms {
		if syn.Name == first.Name && syn.Factor != 1 {
			if n, err := strconv.ParseInt(first.Value, 10, 64); err == nil {
				if n >= 0 {
					n *= syn.Factor
				}
				return strconv.FormatInt(n, 10)
			}
		}
	}
	return first.Value
}

// IsTopicSettingSet reports whether a user has set a topic setting: for the topic, or as a default of the broker or the cluster.
func (l LayeredSettings) IsTopicSettingSet(name string) bool {
	d, _ := LookupTopicSetting(name)
	_, isSet := l.Topic[name]
	for _, syn := range d.Synonyms {
		first, ok := l.firstBrokerValue(syn.Name)
		isSet = isSet || ok && first.Source != SourceDefault
	}
	return isSet
}

// EffectiveBrokerValue returns the effective value of a broker setting, or "" if the value is null.
func (l LayeredSettings) EffectiveBrokerValue(d *SettingDefinition) string {
	if first, ok := l.firstBrokerValue(d.Name); ok {
		return first.Value
	}
	return d.Default
}

// TopicSettingGetter returns a function that looks up the effective value of a topic setting by name.
func (l LayeredSettings) TopicSettingGetter() SettingValueGetter {
	return func(name string) string {
		d, ok := LookupTopicSetting(name)
		if !ok {
			panic("BUG: no topic setting " + name)
		}
		return d.canonicalForm(l.EffectiveTopicValue(d))
	}
}

// BrokerSettingGetter returns a function that looks up the effective value of a broker setting by name.
func (l LayeredSettings) BrokerSettingGetter() SettingValueGetter {
	return func(name string) string {
		d, ok := LookupBrokerSetting(name)
		if !ok {
			panic("BUG: no broker setting " + name)
		}
		return d.canonicalForm(l.EffectiveBrokerValue(d))
	}
}

// canonicalForm returns a value in the form that the methods of SettingValueGetter parse. The metadata log
// has each value as the client wrote it, for example " 5000" or "TRUE". The function checks no range,
// because a topic can inherit a value from a broker setting with a wider range.
func (d *SettingDefinition) canonicalForm(value string) string {
	value = strings.TrimSpace(value)
	switch d.Type {
	case Boolean:
		return strings.ToLower(value)
	case Double:
		return strings.TrimRight(value, "fFdD")
	}
	return value
}

// CanParse reports whether the methods of SettingValueGetter can read a stored value of this setting.
func (d *SettingDefinition) CanParse(value string) bool {
	var err error
	switch d.Type {
	case Short, Int, Long:
		_, err = strconv.ParseInt(d.canonicalForm(value), 10, 64)
	case Double:
		_, err = strconv.ParseFloat(d.canonicalForm(value), 64)
	}
	return err == nil
}

// sameInOtherUnits lists the broker settings that have a name for each unit, highest precedence first.
var sameInOtherUnits = [][]string{
	{"log.roll.ms", "log.roll.hours"},
	{"log.roll.jitter.ms", "log.roll.jitter.hours"},
	{"log.retention.ms", "log.retention.minutes", "log.retention.hours"},
}

// brokerSynonymNames lists all names of a broker setting, highest precedence first.
func brokerSynonymNames(name string) []string {
	for _, names := range sameInOtherUnits {
		if slices.Contains(names, name) {
			return names
		}
	}
	if name == "log.flush.interval.ms" {
		return []string{name, "log.flush.scheduler.interval.ms"}
	}
	if base := stripListenerPrefix(name); base != name { // A setting for one listener.
		return []string{name, base}
	}
	return []string{name}
}

// SettingValueGetter is a function that looks up a setting's value by name. Its methods panic if they cannot
// parse a number. That would be a bug, because every value is validated when it is set.
type SettingValueGetter func(name string) string

// Int returns the named setting as an integer.
func (v SettingValueGetter) Int(name string) int64 {
	n, err := strconv.ParseInt(v(name), 10, 64)
	if err != nil {
		panic(fmt.Sprintf("BUG: setting %s has the value %q: %v", name, v(name), err))
	}
	return n
}

// Float returns the named setting as a floating-point number.
func (v SettingValueGetter) Float(name string) float64 {
	n, err := strconv.ParseFloat(v(name), 64)
	if err != nil {
		panic(fmt.Sprintf("BUG: setting %s has the value %q: %v", name, v(name), err))
	}
	return n
}

// Bool returns the named setting as a boolean.
func (v SettingValueGetter) Bool(name string) bool { return v(name) == "true" }

// NonZeroDuration is like DurationFromMillis, but returns at least a millisecond. It is for options in
// which 0 would select the default.
func (v SettingValueGetter) NonZeroDuration(name string) time.Duration {
	return max(v.DurationFromMillis(name), time.Millisecond)
}

// DurationFromMillis converts the named setting from milliseconds to a Duration, capped at the maximum
// Duration.
func (v SettingValueGetter) DurationFromMillis(name string) time.Duration {
	n := v.Int(name)
	const most = int64(1<<63-1) / int64(time.Millisecond)
	if n > most {
		return 1<<63 - 1
	}
	return time.Duration(n) * time.Millisecond
}

package testcluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// maxExpectedFaults limits the faults that a cluster remembers for VerifyFaults. A test that never verifies them would
// otherwise make the list grow with each reset.
const maxExpectedFaults = 1000

// expect makes VerifyFaults report the hook if it never fires. action is the name of its action in messages.
func (h *Hook) expect(action string) *Hook {
	if h.rule.optional {
		return h
	}
	h.action = action
	h.hooks.mu.Lock()
	defer h.hooks.mu.Unlock()
	if h.hooks.mu.expected = append(h.hooks.mu.expected, h); len(h.hooks.mu.expected) > maxExpectedFaults {
		h.hooks.mu.expected = h.hooks.mu.expected[1:]
	}
	return h
}

// VerifyFaults returns an error if a fault has never fired, unless that fault is optional. Such a test passes without
// testing what its author meant, for example because the fault names a misspelled topic. VerifyFaults checks the faults
// that were added since its last call, including those that were removed.
func (c *Cluster) VerifyFaults() error {
	c.hooks.mu.Lock()
	expected := c.hooks.mu.expected
	c.hooks.mu.expected = nil
	c.hooks.mu.Unlock()
	var errs []error
	for _, h := range expected {
		if h.Count() == 0 && h.rule.times != 0 {
			errs = append(errs, fmt.Errorf("the fault %q for %s never fired; correct its conditions, or mark it as optional", h.action, h.rule.describe()))
		}
	}
	return errors.Join(errs...)
}

// describe returns the conditions of a rule, such as `Produce requests with topic "order"`.
func (r Rule) describe() string {
	var apis, conditions []string
	for _, key := range r.keys {
		apis = append(apis, key.Name())
	}
	if r.registry != nil {
		apis = []string{"registry"}
	}
	add := func(isSet bool, format string, value any) {
		if isSet {
			conditions = append(conditions, fmt.Sprintf(format, value))
		}
	}
	if r.registry != nil {
		add(*r.registry != "", "path %q", *r.registry)
	}
	add(r.topic != "", "topic %q", r.topic)
	if r.partition != nil {
		add(true, "partition %d", *r.partition)
	}
	add(r.group != "", "group %q", r.group)
	add(r.client != "", "client %q", r.client)
	add(r.node != 0, "node %d", r.node)
	add(r.accept != nil, "%s", "a condition of the test")
	add(r.skip > 0, "the first %d skipped", r.skip)
	words := []string{strings.Join(apis, " or "), "requests"}
	if len(conditions) > 0 {
		words = append(words, "with", strings.Join(conditions, ", "))
	}
	return strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), " ")
}

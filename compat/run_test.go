package compat

import (
	"context"
	"strings"
	"testing"
)

func TestDifferences(t *testing.T) {
	here := &Report{Results: []Result{
		{ID: "both", Outcome: Passed},
		{ID: "worse", Outcome: Failed, Why: "x"},
		{ID: "other", Outcome: Failed, Why: "x"},
		{ID: "only-here", Outcome: Passed},
		{ID: "alike", Outcome: Failed, Why: "create compat-mx3mliou-32.t1: got NONE, want X"},
		{ID: "another-topic", Outcome: Failed, Why: "compat-mx3mliou-33.t1 and not t2"},
	}}
	there := &Report{Results: []Result{
		{ID: "both", Outcome: Passed},
		{ID: "worse", Outcome: Passed},
		{ID: "other", Outcome: Failed, Why: "y"},
		{ID: "alike", Outcome: Failed, Why: "create compat-zz9-104.t1: got NONE, want X"},
		{ID: "another-topic", Outcome: Failed, Why: "compat-zz9-8.t2 and not t2"},
	}}
	var ids []string
	for _, d := range here.DiffResults(there) {
		ids = append(ids, d.ID)
	}
	if strings.Join(ids, " ") != "worse other another-topic" {
		t.Errorf("differences: %v", ids)
	}
}

func TestNobodyThere(t *testing.T) {
	if _, err := (Runner{Bootstrap: "127.0.0.1:1"}).Run(context.Background(), nil); err == nil {
		t.Error("a broker that is not there was played against")
	}
}

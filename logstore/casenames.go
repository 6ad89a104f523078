package logstore

import (
	"fmt"
	"strings"
)

// NameCollisionError means that a data directory cannot hold a partition, because its file system ignores case and
// another partition there has the same name in another case.
type NameCollisionError struct {
	Dir         string
	Name, Other string // The names of the two partition directories.
}

func (e *NameCollisionError) Error() string {
	return fmt.Sprintf("data directory %s cannot hold both %s and %s, because its file system is case-insensitive; "+
		"use a case-sensitive file system, or delete one of the two topics", e.Dir, e.Other, e.Name)
}

// IgnoresCase reports whether the data directory is on a case-insensitive file system.
func (s *Store) IgnoresCase() bool { return s.ignoresCase }

func (k partitionKey) toLower() partitionKey {
	return partitionKey{strings.ToLower(k.topic), k.partition}
}

// checkDirNameLocked returns a *NameCollisionError if the directory of a partition would be that of another log. Every
// log passes this check before it joins the store, so strayIfExists never finds the directory of a living log.
func (s *Store) checkDirNameLocked(key partitionKey) error {
	if !s.ignoresCase {
		return nil
	}
	lower := key.toLower()
	other, isTaken := s.mu.topicByLowerKey[lower]
	for failed := range s.mu.failed {
		if failed != key && failed.toLower() == lower {
			other, isTaken = failed.topic, true
		}
	}
	if lower == (partitionKey{metadataTopic, 0}) {
		other, isTaken = metadataTopic, true
	}
	if !isTaken || other == key.topic {
		return nil
	}
	return &NameCollisionError{s.dir, partitionDirName(key.topic, key.partition), partitionDirName(other, key.partition)}
}

package schemaid

import "strings"

// Strategy says under which subject the schema of a key or a value is registered.
type Strategy int8

// The strategies of Confluent's serializers.
const (
	TopicName       Strategy = iota // TOPIC-key and TOPIC-value.
	RecordName                      // The full name of the schema's record.
	TopicRecordName                 // TOPIC-, and the full name of the schema's record.
)

// ParseStrategy reads the name of a Java class, with or without its package. Any other name is TopicName.
func ParseStrategy(class string) Strategy {
	switch class[strings.LastIndex(class, ".")+1:] {
	case "RecordNameStrategy":
		return RecordName
	case "TopicRecordNameStrategy":
		return TopicRecordName
	}
	return TopicName
}

// Use says that a key or a value in a topic names a schema.
type Use struct {
	ID       ID
	Topic    string
	IsKey    bool
	Strategy Strategy
}

// Subject returns the subject under which the schema must be registered, if its record has this name.
func (u Use) Subject(recordName string) string {
	switch {
	case u.Strategy == RecordName:
		return recordName
	case u.Strategy == TopicRecordName:
		return u.Topic + "-" + recordName
	case u.IsKey:
		return u.Topic + "-key"
	}
	return u.Topic + "-value"
}

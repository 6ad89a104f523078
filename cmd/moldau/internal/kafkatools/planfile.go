package kafkatools

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/textfile"
)

// The limits of a file that lists partitions. Both are enough for 200,000 partitions.
const maxPlanBytes, maxPlanValues = 64 << 20, 2_000_000

// readJSONPlan returns the text of a JSON file that lists topics or partitions.
func readJSONPlan(path string) ([]byte, error) {
	text, err := textfile.Read(path, maxPlanBytes)
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, &javaException{"java.io.IOException", "Unable to read file " + path}
	}
	if textfile.CountJSONSigns(text, ",[{") > maxPlanValues {
		return nil, fmt.Errorf("%s has more than %d JSON values; split it", path, maxPlanValues)
	}
	return text, err
}

// offsetsByGroup is the content of a CSV file of offsets. The rows without a group are under "".
type offsetsByGroup map[string]map[client.TopicPartition]client.ResetTarget

// readOffsetsPlan reads rows of TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET. Depending on its language, a
// spreadsheet saves them with another separator. Only one separator fits, because each row ends in two numbers.
func readOffsetsPlan(path string) (offsetsByGroup, error) {
	text, err := textfile.Read(path, maxPlanBytes)
	if err != nil {
		return nil, err
	}
	if bytes.Count(text, []byte("\n")) > maxPlanValues/4 {
		return nil, fmt.Errorf("%s has more than %d lines; split it", path, maxPlanValues/4)
	}
	var furthest *csv.ParseError
	for _, separator := range ",;\t|" {
		plan, err := parseOffsetRows(text, separator)
		if err == nil {
			return plan, nil
		}
		if furthest == nil || err.Line > furthest.Line {
			furthest = err
		}
	}
	return nil, fmt.Errorf("%s, line %d: %w", path, furthest.Line, furthest.Err)
}

func parseOffsetRows(text []byte, separator rune) (offsetsByGroup, *csv.ParseError) {
	r := csv.NewReader(bytes.NewReader(text))
	r.Comma, r.FieldsPerRecord, r.TrimLeadingSpace = separator, -1, separator != '\t'
	for plan := (offsetsByGroup{}); ; {
		row, err := r.Read()
		if wrong, ok := errors.AsType[*csv.ParseError](err); ok {
			return nil, wrong
		} else if errors.Is(err, io.EOF) {
			return plan, nil
		}
		if err := plan.addRow(row, separator); err != nil {
			line, _ := r.FieldPos(0)
			return nil, &csv.ParseError{Line: line, Err: err}
		}
	}
}

// addRow skips empty rows and cells, a header, and Excel's line that names the separator.
func (plan offsetsByGroup) addRow(row []string, separator rune) error {
	whole := strings.TrimSpace(strings.Join(row, string(separator)))
	for len(row) > 0 && strings.TrimSpace(row[len(row)-1]) == "" {
		row = row[:len(row)-1]
	}
	if len(row) == 0 || strings.HasPrefix(whole, "sep=") && len(whole) <= len("sep=;") {
		return nil
	}
	wrong := fmt.Errorf("%.200q is not TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET", whole)
	group := ""
	if len(row) == 4 {
		group, row = row[0], row[1:]
	}
	if len(row) != 3 {
		return wrong
	}
	topic, partition, offset := strings.TrimSpace(row[0]), strings.TrimSpace(row[1]), strings.TrimSpace(row[2])
	if len(plan) == 0 && strings.EqualFold(topic, "topic") && strings.EqualFold(partition, "partition") {
		return nil
	}
	p, partitionErr := strconv.ParseInt(partition, 10, 32)
	at, offsetErr := strconv.ParseInt(offset, 10, 64)
	if cmp.Or(partitionErr, offsetErr) != nil {
		return wrong
	}
	if plan[group] == nil {
		plan[group] = map[client.TopicPartition]client.ResetTarget{}
	}
	plan[group][client.TopicPartition{Topic: topic, Partition: int32(p)}] = client.ResetTarget{Kind: client.ToOffset, Value: at}
	return nil
}

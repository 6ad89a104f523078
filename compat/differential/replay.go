package differential

// maxReplays is the maximum number of times that a test case is run again after an unexpected
// difference.
const maxReplays = 3

// matchesKafkaOnReplay runs the test case again on both brokers. It reports whether Kafka now gives
// the response that the tested broker gave in the first run. If so, both responses are correct.
// Kafka's responses can vary on a busy machine, because Kafka applies some changes only after it has
// acknowledged them.
//
// If the brokers now agree only because the tested broker changed its response, the result is false.
// Such a change may indicate a race in the tested broker.
func matchesKafkaOnReplay(d *ResponseDifference, replay func() (*ResponseDifference, []TranscriptEntry, error)) bool {
	for range maxReplays {
		again, lines, err := replay()
		if err == nil && again == nil {
			return lines[d.line].hereAnswer == d.HereAnswer
		}
	}
	return false
}

package differential

// maxReplays is how often a test case with an unexpected difference is run again.
const maxReplays = 3

// matchesKafkaOnReplay sends the same requests to Kafka again. It reports whether Kafka now gives
// the response that the tested broker gave in the first run. If so, both responses are correct:
// Kafka applies some changes after it has acknowledged them, so its responses can vary on a busy
// machine.
//
// It returns false if the two agree only because the tested broker changed its response, because
// that may be a race in the tested broker.
func matchesKafkaOnReplay(d *Difference, replay func() (*Difference, []TranscriptEntry, error)) bool {
	for range maxReplays {
		again, lines, err := replay()
		if err == nil && again == nil {
			return lines[d.line].hereAnswer == d.HereAnswer
		}
	}
	return false
}

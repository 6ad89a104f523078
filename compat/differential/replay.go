package differential

// maxReplays is how often a test case with an unexpected difference is run again.
const maxReplays = 3

// kafkaAgreesOnReplay reports whether Kafka, given the same requests again, gives the response that
// the broker under test gave in d. That response is then one of several correct ones. This happens
// on a busy machine, because Kafka applies some changes after it has acknowledged them.
//
// It is not enough that the difference disappears. If the broker under test changes its response,
// the cause may be a race in that broker, and the difference remains unexplained.
func kafkaAgreesOnReplay(d *Difference, replay func() (*Difference, []TranscriptEntry, error)) bool {
	for range maxReplays {
		again, lines, err := replay()
		if err == nil && again == nil {
			return lines[d.line].hereAnswer == d.HereAnswer
		}
	}
	return false
}

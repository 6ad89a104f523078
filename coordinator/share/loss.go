package share

// LogLoss says that a partition may have lost its records from offset End on, before the leader epoch Epoch.
type LogLoss struct {
	End   int64
	Epoch int32
}

// After returns the state without the offsets that the partition has lost.
func (state PartitionState) After(loss LogLoss) (_ PartitionState, changed bool) {
	end := loss.End
	if state.LeaderEpoch >= loss.Epoch {
		return state, false
	}
	rewound := state
	rewound.StartOffset, rewound.Batches, rewound.DeliveryCompleteCount = min(state.StartOffset, end), nil, 0
	changed = state.StartOffset > end
	for _, b := range state.Batches {
		changed = changed || b.Last >= end
		if b.Last = min(b.Last, end-1); b.First > b.Last {
			continue
		}
		rewound.Batches = append(rewound.Batches, b)
		if b.DeliveryState == acknowledged || b.DeliveryState == archived {
			rewound.DeliveryCompleteCount += int32(b.Last - b.First + 1)
		}
	}
	return rewound, changed
}

// The delivery states after which a record is not delivered again.
const acknowledged, archived = 2, 4

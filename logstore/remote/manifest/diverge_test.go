package manifest

import "testing"

func TestDivergesAt(t *testing.T) {
	l := &Manifest{End: 200, Epochs: []Epoch{{3, 0}, {4, 73}, {8, 83}}}
	for name, tc := range map[string]struct {
		epochs []Epoch
		want   int64
	}{
		"the same epochs":                  {l.Epochs, 200},
		"a later epoch has other records":  {[]Epoch{{3, 0}, {4, 73}, {8, 83}, {9, 150}}, 150},
		"an older epoch goes on":           {[]Epoch{{3, 0}, {9, 100}}, 73},
		"a gap hides an epoch":             {[]Epoch{{3, 0}, {8, 83}}, 200},
		"it does, and they diverge later":  {[]Epoch{{3, 0}, {8, 83}, {9, 150}}, 150},
		"the log knows no earlier offsets": {[]Epoch{{8, 120}}, 200},
		"it does not know the middle":      {[]Epoch{{3, 0}, {-1, 50}, {9, 200}}, 200},
		"a fork before the unknown part":   {[]Epoch{{3, 0}, {-1, 80}, {9, 200}}, 73},
		"a fork after the unknown part":    {[]Epoch{{3, 0}, {-1, 50}, {9, 150}}, 150},
		"an epoch is too new for it":       {[]Epoch{{3, 0}, {-1, 50}, {5, 150}}, 83},
	} {
		if got := l.DivergesAt(tc.epochs, 300); got != tc.want {
			t.Errorf("%s: %d, want %d", name, got, tc.want)
		}
	}
}

package part

import (
	"fmt"
	"testing"
)

func TestEachNameBelongsToOnePart(t *testing.T) {
	sizes := map[uint32]int{}
	for i := range 700 {
		name, found := fmt.Sprint("Test", i), 0
		for number := range uint32(7) {
			if (Part{number + 1, 7}).Contains(name) {
				found++
				sizes[number]++
			}
		}
		if found != 1 || !(Part{}).Contains(name) {
			t.Errorf("%s is in %d parts, or not in the whole", name, found)
		}
	}
	for number := range uint32(7) {
		if sizes[number] < 70 {
			t.Errorf("the parts are uneven: %v", sizes)
		}
	}
}

func TestOnlyExistingPartsAreAccepted(t *testing.T) {
	for text, valid := range map[string]bool{"1/1": true, "2/5": true, "5/5": true, "0/5": false, "6/5": false, "0/0": false, "2": false, "2/5x": false, "-1/5": false} {
		if err := new(Part).Set(text); (err == nil) != valid {
			t.Errorf("%s: %v", text, err)
		}
	}
}

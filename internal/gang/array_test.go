package gang

import (
	"slices"
	"testing"
)

func TestParseArray(t *testing.T) {
	for text, want := range map[string][]int{ // each want is the parallelism limit, followed by the indexes
		"0-3": {0, 0, 1, 2, 3}, "7": {0, 7}, "5, 1,3,3": {0, 1, 3, 5}, "0-11:5%2": {2, 0, 5, 10}, "08-09,999999999": {0, 8, 9, 999999999},
	} {
		indexes, limit, err := ParseArray(text)
		if err != nil || limit != want[0] || !slices.Equal(indexes, want[1:]) {
			t.Errorf("ParseArray(%q) = %v with limit %d and error %v, want the table's values", text, indexes, limit, err)
		}
	}
	for _, text := range []string{"", "%2", "3-1", "-1", "1,", "0-5:0", "0-5%0", "0-5%2%3", "1.5", "0-1024", "0-999999999", "99999999999999999999"} {
		if indexes, _, err := ParseArray(text); err == nil {
			t.Errorf("ParseArray(%q) = %v, want an error", text, indexes)
		}
	}
}

func TestParamsAt_ReplacesOnlyValues(t *testing.T) {
	const v = indexVariable
	s := Spec{Params: []byte(`{"seed":"` + v + `","list":["take ` + v + `","\"` + v + `"],"` + v + `":"${HOME}"}`)}
	if got, want := string(s.ParamsAt(12)), `{"seed":12,"list":["take 12","\"12"],"`+v+`":"${HOME}"}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

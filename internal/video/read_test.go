package video

import (
	"errors"
	"fmt"
	"slices"
	"testing"
)

func TestList_Paginates(t *testing.T) {
	w := newWorld(t)
	var all []ID
	for i := range 7 {
		all = append(all, w.mustCreate(request([]string{"a", "b"}[i%2], fmt.Sprint(i), nil)))
	}
	w.delete(all[2])
	for _, test := range []struct {
		want ListOptions
		ids  []ID
		more bool
	}{
		{ListOptions{Limit: 3}, []ID{all[6], all[5], all[4]}, true},
		{ListOptions{Limit: 3, After: all[4]}, []ID{all[3], all[1], all[0]}, false},
		{ListOptions{Limit: 2, Oldest: true}, []ID{all[0], all[1]}, true},
		{ListOptions{Limit: 9, Oldest: true, Tenant: "a"}, []ID{all[0], all[4], all[6]}, false},
		{ListOptions{Limit: 9, Tenant: "a", After: all[2]}, []ID{all[0]}, false},
		{ListOptions{Limit: 9, Tenant: "b", After: all[1]}, nil, false},
		{ListOptions{Limit: 9, Tenant: "c"}, nil, false},
	} {
		page, err := w.machine.List(test.want)
		var ids []ID
		for _, v := range page.Videos {
			ids = append(ids, v.ID)
		}
		if err != nil || !slices.Equal(ids, test.ids) || page.More != test.more {
			t.Errorf("List(%+v) returned the wrong page: %v, more = %t, error %v", test.want, ids, page.More, err)
		}
	}
	if _, err := w.machine.List(ListOptions{Tenant: "b", After: all[0]}); !errors.Is(err, ErrNotFound) {
		t.Errorf("List after another tenant's video = %v, want ErrNotFound", err)
	}
}

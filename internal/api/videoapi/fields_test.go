package videoapi

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/video"
)

func TestCreateFields_CoverTheClientRequest(t *testing.T) {
	for field := range reflect.TypeFor[client.VideoRequest]().Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "-" && !slices.Contains(video.RequestFields, name) {
			t.Errorf("the client's field %s is ignored", name)
		}
	}
}

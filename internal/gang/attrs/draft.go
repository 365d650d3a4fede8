package attrs

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
)

// Draft is a gang whose attributes are being read.
type Draft struct {
	Spec *gang.Spec
	// FileSources maps each name in the files attribute to an upload ID or a local path.
	FileSources map[string]string
	// ProjectDir is the project attribute, if it is a local path.
	ProjectDir string
	// Include is the include attribute.
	Include []string

	overrides gang.Overrides
}

// Finish completes Spec after the last attribute.
func (d *Draft) Finish() {
	if len(d.overrides.Names()) > 0 {
		d.Spec.Overrides = new(d.overrides)
	}
}

// UploadID matches the ID of an uploaded file.
var UploadID = regexp.MustCompile(`^sha256:([0-9a-f]{64})$`)

func (d *Draft) setFiles(v any) error {
	if err := decode.Into(&d.FileSources, fileSources)(v); err != nil {
		return err
	}
	d.overrides.Files = make(map[string]gang.Artifact)
	for _, name := range slices.Sorted(maps.Keys(d.FileSources)) {
		id := UploadID.FindStringSubmatch(d.FileSources[name])
		if id == nil {
			return fmt.Errorf("must map %q to an ID from POST /v1/uploads; only `gangd submit` reads local paths", name)
		}
		d.overrides.Files[name] = gang.Artifact{SHA256: id[1]}
	}
	return nil
}

func (d *Draft) setProject(v any) error {
	ids, err := decode.Texts(v)
	if text, single := v.(string); single && text != "" {
		ids = []string{text}
		err = nil
		if !UploadID.MatchString(text) {
			d.ProjectDir = text
		}
	}
	if err != nil || len(ids) == 0 {
		return errors.New(`must be a directory in quotes, such as "."`)
	}
	for _, text := range ids {
		id := UploadID.FindStringSubmatch(text)
		if id == nil {
			return errors.New("must list IDs from POST /v1/uploads; only `gangd submit` reads a local directory, given as one string")
		}
		d.overrides.Project = append(d.overrides.Project, gang.Artifact{SHA256: id[1]})
	}
	return nil
}

// setInclude accepts only an empty list, because the CLI empties the attribute when it packs the project.
func (d *Draft) setInclude(v any) error {
	if err := decode.Into(&d.Include, decode.List(decode.NonEmpty, `must be a list of paths, such as ["data/labels.csv"]`))(v); err != nil {
		return err
	}
	if len(d.Include) > 0 {
		return errors.New("requires a project that is a local directory, which only `gangd submit` reads")
	}
	return nil
}

// dependencySetter returns the setter of the attribute after or, with anyOutcome, of after_any.
func (d *Draft) dependencySetter(anyOutcome bool) decode.Setter {
	return func(v any) error {
		references, err := decode.Expect(decode.Texts, `must be a list of gang names or IDs, such as ["draft"]`)(v)
		for _, reference := range references {
			d.Spec.After = append(d.Spec.After, gang.Dependency{Gang: reference, AnyOutcome: anyOutcome})
		}
		return err
	}
}

func (d *Draft) addInputs(v any) error {
	_, err := decode.Entries(func(name string, value any) (any, error) {
		reference, err := decode.NonEmpty(value)
		if name == "" || err != nil {
			return nil, errors.New("must map a name to a gang in quotes")
		}
		reference, thumbnail := strings.CutSuffix(reference, ".thumbnail")
		d.Spec.After = append(d.Spec.After, gang.Dependency{Gang: reference, Input: name, Thumbnail: thumbnail})
		return nil, nil
	}, `{ video = "draft" }`)(v)
	return err
}

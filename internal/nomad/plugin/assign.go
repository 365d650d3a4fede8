package plugin

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// fieldError is an error in a configuration, with the path of the field.
type fieldError struct {
	path string
	err  error
}

func (e *fieldError) Error() string {
	if e.path == "" {
		return "configuration: " + e.err.Error()
	}
	return fmt.Sprintf("configuration: %s: %v", strings.TrimPrefix(e.path, "."), e.err)
}

func (e *fieldError) Unwrap() error { return e.err }

func assignConfig(into any, value any) error {
	target := reflect.ValueOf(into)
	if target.Kind() != reflect.Pointer || target.IsNil() || target.Elem().Kind() != reflect.Struct {
		return fmt.Errorf("decode configuration into %T: a pointer to a struct is needed", into)
	}
	return assign(target.Elem(), value, "")
}

// assign stores a value from configReader.value in target, which may have any type that a configuration struct can contain.
func assign(target reflect.Value, value any, path string) error {
	if value == nil {
		return nil
	}
	switch target.Kind() {
	case reflect.Struct:
		return assignStruct(target, value, path)
	case reflect.Map:
		return assignMap(target, value, path)
	case reflect.Slice:
		return assignSlice(target, value, path)
	case reflect.Pointer: // distinguishes a zero from an omitted value
		target.Set(reflect.New(target.Type().Elem()))
		return assign(target.Elem(), value, path)
	case reflect.Interface:
		if target.NumMethod() == 0 {
			target.Set(reflect.ValueOf(value))
			return nil
		}
	}
	return assignScalar(target, value, path)
}

func assignStruct(target reflect.Value, value any, path string) error {
	values, ok := value.(map[string]any)
	if !ok {
		return typeMismatchError(path, "a block or an object", value)
	}
	fields := make(map[string]reflect.Value)
	for _, field := range reflect.VisibleFields(target.Type()) {
		name, _, _ := strings.Cut(field.Tag.Get("codec"), ",")
		if name != "" && name != "-" && field.IsExported() {
			fields[name] = target.FieldByIndex(field.Index)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		field, ok := fields[name]
		if !ok {
			return &fieldError{path + "." + name, fmt.Errorf("unknown field; valid fields: %s",
				strings.Join(slices.Sorted(maps.Keys(fields)), ", "))}
		}
		if err := assign(field, values[name], path+"."+name); err != nil {
			return err
		}
	}
	return nil
}

func assignMap(target reflect.Value, value any, path string) error {
	values, ok := value.(map[string]any)
	if !ok || target.Type().Key().Kind() != reflect.String {
		return typeMismatchError(path, "a map", value)
	}
	filled := reflect.MakeMapWithSize(target.Type(), len(values))
	for _, name := range slices.Sorted(maps.Keys(values)) {
		element := reflect.New(target.Type().Elem()).Elem()
		if err := assign(element, values[name], fmt.Sprintf("%s[%q]", path, name)); err != nil {
			return err
		}
		filled.SetMapIndex(reflect.ValueOf(name).Convert(target.Type().Key()), element)
	}
	target.Set(filled)
	return nil
}

func assignSlice(target reflect.Value, value any, path string) error {
	values, ok := value.([]any)
	if !ok {
		return typeMismatchError(path, "a list", value)
	}
	filled := reflect.MakeSlice(target.Type(), len(values), len(values))
	for i, element := range values {
		if err := assign(filled.Index(i), element, fmt.Sprintf("%s[%d]", path, i)); err != nil {
			return err
		}
	}
	target.Set(filled)
	return nil
}

func assignScalar(target reflect.Value, value any, path string) error {
	switch target.Kind() {
	case reflect.String:
		text, ok := value.(string)
		if !ok {
			return typeMismatchError(path, "a string", value)
		}
		target.SetString(text)
	case reflect.Bool:
		b, ok := value.(bool)
		if !ok {
			return typeMismatchError(path, "true or false", value)
		}
		target.SetBool(b)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return assignNumber(target, value, path)
	default:
		return &fieldError{path, fmt.Errorf("a field of type %s cannot be read from a configuration", target.Type())}
	}
	return nil
}

// assignNumber stores a number in an integer field. It converts through the number's decimal text, which is exact for
// every width. HCL also sends a number as a string if no binary form is exact.
func assignNumber(target reflect.Value, value any, path string) error {
	var text string
	switch number := value.(type) {
	case int64:
		text = strconv.FormatInt(number, 10)
	case uint64:
		text = strconv.FormatUint(number, 10)
	case float64:
		text = strconv.FormatFloat(number, 'f', -1, 64)
	case string:
		text = number
	default:
		return typeMismatchError(path, "a number", value)
	}
	number, err := strconv.ParseInt(text, 10, target.Type().Bits())
	if errors.Is(err, strconv.ErrRange) {
		return &fieldError{path, fmt.Errorf("%s is out of the range of %s", text, target.Kind())}
	}
	if err != nil {
		return typeMismatchError(path, "a whole number", value)
	}
	target.SetInt(number)
	return nil
}

// typeMismatchError returns an error for a value of the wrong type.
func typeMismatchError(path, wanted string, value any) error {
	found := fmt.Sprintf("%v", value)
	switch typed := value.(type) {
	case string:
		found = fmt.Sprintf("the string %q", typed)
	case map[string]any:
		found = "a block or an object"
	case []any:
		found = "a list"
	}
	return &fieldError{path, fmt.Errorf("expected %s, found %s", wanted, found)}
}

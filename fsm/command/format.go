package command

import (
	"fmt"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/neogan74/konsul/internal/logformat"
)

// FormatError is returned for a command that needs a later format of the log than the
// cluster has.
type FormatError struct {
	// What is the part of the command that needs it: the name of a type, field or value.
	What        string
	Needs, Have uint32
}

func (e *FormatError) Error() string {
	return fmt.Sprintf("%s needs format %d of the log, "+
		"and the cluster has format %d until every member reads a newer one: "+
		"upgrade all members (`konsul cluster status` shows their formats)", e.What, e.Needs, e.Have)
}

// CheckFormat returns a *FormatError if a command needs a later format of the log than
// the given one.
func CheckFormat(t Type, m proto.Message, format uint32) error {
	if format >= logformat.Newest {
		return nil
	}
	if err := needs(t.Descriptor().Values().ByNumber(t.Number()), format); err != nil {
		return err
	}
	return checkParts(m.ProtoReflect(), format)
}

// CheckNameFormat is CheckFormat for Header.StatedName.
func CheckNameFormat(name string, format uint32) error {
	return checkCharacters("a stated name", name, unicode.IsPrint, format)
}

// checkCharacters refuses a text that a leader with only the first format would refuse.
func checkCharacters(what, text string, inFirst func(rune) bool, format uint32) error {
	if format >= logformat.V7 {
		return nil
	}
	for _, r := range text {
		if !inFirst(r) {
			what = fmt.Sprintf("%s with the character %U", what, r)
			return &FormatError{What: what, Needs: logformat.V7, Have: format}
		}
	}
	return nil
}

func needs(d protoreflect.Descriptor, format uint32) error {
	if d == nil {
		return nil // a value that no version knows: Validate refuses it
	}
	if f := logformat.Added[string(d.FullName())]; f > format {
		return &FormatError{What: string(d.FullName()), Needs: f, Have: format}
	}
	return nil
}

// checkParts looks at every field that is set, at any depth.
func checkParts(m protoreflect.Message, format uint32) (err error) {
	if format >= logformat.Newest {
		return nil
	}
	switch m := m.Interface().(type) {
	case *Txn:
		err = checkCharacters("a message", m.GetMessage(), unicode.IsGraphic, format)
	case *Header:
		err = CheckNameFormat(m.GetStatedName(), format)
	}
	if err != nil {
		return err
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		err = needs(f, format)
		if err != nil {
			return false
		}
		switch {
		case f.Enum() != nil:
			err = needs(f.Enum().Values().ByNumber(v.Enum()), format)
		case f.Message() == nil:
		case f.IsList():
			for i := 0; i < v.List().Len() && err == nil; i++ {
				err = checkParts(v.List().Get(i).Message(), format)
			}
		default:
			err = checkParts(v.Message(), format)
		}
		return err == nil
	})
	return err
}

func (m *FormatRaise) validate() error {
	if m.Format < logformat.First || m.Format > logformat.Newest {
		return &InvalidError{
			Field:   "format",
			Problem: fmt.Sprintf("is %d; this version reads %d to %d", m.Format, logformat.First, logformat.Newest),
		}
	}
	return nil
}

package jsonbody

import "github.com/neogan74/konsul/api"

// Array is an array at the end of an object, which is sent while it is written.
type Array struct {
	r *api.Request
	n int
}

// BeginArray appends the object head to the response, and begins an array as its last member. head
// may be nil. name must not need escaping.
func BeginArray(r *api.Request, head any, name string) (a *Array, err error) {
	if head == nil {
		r.Out = append(r.Out, '{')
	} else {
		r.Out, err = Append(r.Out, head)
		if err == nil {
			r.Out[len(r.Out)-1] = ',' // the array continues the object, so its closing brace goes
		}
	}
	r.Out = append(append(append(r.Out, '"'), name...), `":[`...)
	return &Array{r: r}, err
}

// Next begins an element that the caller appends itself.
func (a *Array) Next() {
	a.n++
	if a.n > 1 {
		a.r.Out = append(a.r.Out, ',')
	}
}

// Add appends an element, and sends the response so far if it is large enough.
func (a *Array) Add(v any) (err error) {
	a.Next()
	a.r.Out, err = Append(a.r.Out, v)
	if err != nil {
		return err
	}
	return a.r.Push()
}

// Close ends the array and its object.
func (a *Array) Close() { a.r.Out = append(a.r.Out, "]}"...) }

// AppendArray appends an object whose only member is an array. fill adds the elements.
func AppendArray(r *api.Request, name string, fill func(*Array) error) error {
	a, _ := BeginArray(r, nil, name) // only a head can fail
	err := fill(a)
	a.Close()
	return err
}

// SendArray responds with the object of AppendArray.
func SendArray(r *api.Request, name string, fill func(*Array) error) error {
	r.Out = r.Out[:0]
	if err := AppendArray(r, name, fill); err != nil {
		return err
	}
	return r.End()
}

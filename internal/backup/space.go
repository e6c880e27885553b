package backup

import "io"

// spaceCheckStep is the number of bytes written between two checks of the free space.
const spaceCheckStep = 16 << 20

// SetSpaceCheck sets a check of the free space that is called repeatedly, with the directory's
// path, while a backup is saved. Its error ends the backup. Call it before the directory is in use.
func (d *Dir) SetSpaceCheck(checkSpace func(dir string) error) { d.checkSpace = checkSpace }

// withSpaceCheck returns w with the directory's check of the free space.
func (d *Dir) withSpaceCheck(w io.Writer) io.Writer {
	if d.checkSpace == nil {
		return w
	}
	return WithSpaceCheck(w, func() error { return d.checkSpace(d.abs) })
}

// WithSpaceCheck returns w with a call of checkSpace before the first byte and again for every 16
// MiB.
func WithSpaceCheck(w io.Writer, checkSpace func() error) io.Writer {
	return &spaceCheckWriter{w: w, checkSpace: checkSpace}
}

type spaceCheckWriter struct {
	w          io.Writer
	checkSpace func() error
	left       int // bytes until the next check
}

func (r *spaceCheckWriter) Write(b []byte) (int, error) {
	if r.left <= 0 {
		if err := r.checkSpace(); err != nil {
			return 0, err
		}
		r.left = spaceCheckStep
	}
	n, err := r.w.Write(b)
	r.left -= n
	return n, err
}

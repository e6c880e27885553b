package filesys

import (
	"fmt"
	"os"
	"os/user"
	"strconv"
	"syscall"
)

// otherOwner returns the owner of path if root runs this process and another user owns path.
func otherOwner(path string) (uid, gid int, found bool) {
	info, err := os.Stat(path)
	if err != nil || os.Geteuid() != 0 {
		return 0, 0, false
	}
	stat := info.Sys().(*syscall.Stat_t)
	return int(stat.Uid), int(stat.Gid), stat.Uid != 0
}

// CheckUser returns an error if root runs this process and another user owns path. That user could
// not open the files that root adds to its data. Other users need no check, because the modes of
// the files keep them out. A missing path is no error.
func CheckUser(path string) error {
	uid, _, found := otherOwner(path)
	if !found {
		return nil
	}
	name := fmt.Sprintf("'#%d'", uid) // sudo's form for a user without a name
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		name = u.Username
	}
	return fmt.Errorf("%s belongs to the user %s, who could not open the files that root writes: "+
		"run the command with `sudo -u %s`", path, name, name)
}

// InheritOwner gives the files at paths to the owner of dir, if root runs this process. It does not
// follow a file that is a symbolic link.
func InheritOwner(dir string, paths ...string) error {
	uid, gid, found := otherOwner(dir)
	if !found {
		return nil
	}
	for _, path := range paths {
		if err := os.Lchown(path, uid, gid); err != nil {
			return err
		}
	}
	return nil
}

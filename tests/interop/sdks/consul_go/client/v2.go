//go:build lock

package consulgo

// The build for version 2 rewrites the import paths of the other files.
// These imports keep its modules in go.mod and go.sum.
import (
	_ "github.com/hashicorp/consul/api/v2"
	_ "github.com/hashicorp/consul/api/v2/watch"
	_ "github.com/hashicorp/consul/sdk/v2/testutil"
)

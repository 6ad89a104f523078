// A module of its own, so that programs that import the broker do not download its dependency.
module github.com/moldau-broker/moldau/deploy/image/assemble

go 1.27.0

require github.com/ulikunitz/xz v0.5.18

# The image of the compatibility suite. Its context has the static binary moldau-compat and, in the
# folder FILES, the licenses. Reports are written below /data.
FROM scratch
ARG FILES=.
COPY moldau-compat /usr/bin/moldau-compat
COPY $FILES/ /usr/share/doc/moldau-compat/
USER 1000:0
WORKDIR /data
ENTRYPOINT ["/usr/bin/moldau-compat"]

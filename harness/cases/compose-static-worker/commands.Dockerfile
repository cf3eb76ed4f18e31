FROM scratch
COPY worker client /bin/
USER 1000

FROM scratch
COPY worker /worker
COPY worker /uploads/mine
COPY worker /data/mine
CMD ["/worker"]

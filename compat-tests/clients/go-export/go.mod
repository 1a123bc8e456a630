module export

go 1.21

module export

go 1.27.0
